//! Sends messages with descriptors over a Unix socket, and receives them.

use std::{
    io::{self, IoSlice, IoSliceMut, Write},
    mem::MaybeUninit,
    os::{
        fd::{BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
};

use rustix::{
    cmsg_space,
    net::{
        RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, recvmsg,
        sendmsg,
    },
};
use tokio::io::{AsyncRead, AsyncReadExt, Interest};

use super::protocol::{MAX_DESCRIPTORS, MAX_MESSAGE_BYTES, Response, frame};

/// Sends a response with its descriptors. Blocking.
pub fn send(stream: &mut UnixStream, response: &Response, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let frame = frame(response)?;
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(descriptors)) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "too many descriptors for one message"));
    }
    let sent = sendmsg(&*stream, &[IoSlice::new(&frame)], &mut ancillary, SendFlags::NOSIGNAL)?;
    stream.write_all(&frame[sent..])
}

/// Receives a response with its descriptors, if it has some.
pub async fn receive(stream: &mut tokio::net::UnixStream) -> io::Result<(Response, Vec<OwnedFd>)> {
    let mut length = [0; 4];
    let mut descriptors = Vec::new();
    // The descriptors come with the first byte.
    let count = stream
        .async_io(Interest::READABLE, || {
            let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
            let mut ancillary = RecvAncillaryBuffer::new(&mut space);
            let received = recvmsg(&*stream, &mut [IoSliceMut::new(&mut length)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
            for message in ancillary.drain() {
                if let RecvAncillaryMessage::ScmRights(received) = message {
                    descriptors.extend(received);
                }
            }
            Ok(received.bytes)
        })
        .await?;
    if count == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    stream.read_exact(&mut length[count..]).await?;
    Ok((receive_body(stream, u32::from_be_bytes(length)).await?, descriptors))
}

/// Receives a response without descriptors.
pub async fn receive_plain(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Response> {
    let length = stream.read_u32().await?;
    receive_body(stream, length).await
}

async fn receive_body(stream: &mut (impl AsyncRead + Unpin), length: u32) -> io::Result<Response> {
    let length = length as usize;
    if length > MAX_MESSAGE_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the response is too large"));
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    Ok(serde_json::from_slice(&body)?)
}

#[cfg(test)]
mod tests {
    use std::{io::Read, os::fd::AsFd};

    use super::*;

    #[tokio::test]
    async fn descriptors_arrive_with_their_response() {
        let (ours, theirs) = tokio::net::UnixStream::pair().unwrap();
        let mut shim = ours.into_std().unwrap();
        let mut agent = theirs;
        let (mut reader, writer) = io::pipe().unwrap();
        send(&mut shim, &Response::Done, &[writer.as_fd()]).unwrap();
        drop(writer);
        send(&mut shim, &Response::Changed, &[]).unwrap();

        let (response, descriptors) = receive(&mut agent).await.unwrap();
        assert_eq!((response, descriptors.len()), (Response::Done, 1));
        std::fs::File::from(descriptors.into_iter().next().unwrap()).write_all(b"hello").unwrap();
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert_eq!(text, "hello");
        let (response, descriptors) = receive(&mut agent).await.unwrap();
        assert_eq!((response, descriptors.len()), (Response::Changed, 0));
        drop(shim);
        assert_eq!(receive(&mut agent).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
