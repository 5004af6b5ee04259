//! A stream of messages in both directions, on a TLS connection of its own and without HTTP/2.
//!
//! A frame has a length of four bytes, its kind in one byte, and for most kinds a message. Each end sends keep-alives while it
//! has nothing else to send, even when it does not read. So an end that is only slow is not taken for a dead one.

use std::{io, pin::pin, time::Duration};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt, stream};
use prost::Message;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf},
    sync::mpsc,
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::{
    codec::{Decoder, LengthDelimitedCodec},
    task::AbortOnDropHandle,
};
use tonic::{Code, Status};

use super::protocol::{MAX_MESSAGE_BYTES, MessageStream};
use crate::{raft::wire::proto, timing::Timing};

/// The kinds of frames. The server also accepts a stream with a keep-alive.
const KEEP_ALIVE: u8 = 0;
const MESSAGE: u8 = 1;
const END: u8 = 2;

/// The least room for one read.
const READ_BYTES: usize = 16 << 10;

enum Frame {
    KeepAlive,
    Message(Bytes),
    End,
}

/// Both directions of a connection.
pub struct FramedConnection<Io> {
    reader: FrameReader<ReadHalf<Io>>,
    writer: FrameWriter<WriteHalf<Io>>,
}

impl<Io: AsyncRead + AsyncWrite + Send + 'static> FramedConnection<Io> {
    pub fn new(connection: Io, timing: &Timing) -> Self {
        let (reader, writer) = tokio::io::split(connection);
        let codec = LengthDelimitedCodec::builder().max_frame_length(MAX_MESSAGE_BYTES + 1).new_codec();
        let silence_limit = timing.keep_alive_interval + timing.keep_alive_timeout;
        Self {
            reader: FrameReader { reader, codec, buffer: BytesMut::new(), silence_limit },
            writer: FrameWriter { writer, keep_alive_interval: timing.keep_alive_interval },
        }
    }

    /// The client's end. Returns when the server has accepted the stream. Dropping the responses closes the connection.
    ///
    /// # Errors
    /// When the server refuses the stream, or the connection breaks.
    pub async fn call<Request: Message + 'static, Response: Message + Default + 'static>(
        self,
        opening: &proto::OpenStream,
        requests: impl Stream<Item = Request> + Send + 'static,
    ) -> Result<MessageStream<Response>, Status> {
        let Self { mut reader, mut writer } = self;
        writer.send(MESSAGE, opening).await.map_err(broken)?;
        // If it fails, reading fails as well.
        let sending = AbortOnDropHandle::new(tokio::spawn(async move { writer.send_all(requests.map(Ok)).await }));
        reader.next_frame().await?;
        let responses = stream::try_unfold((reader, sending), async |(mut reader, sending)| {
            Ok(reader.next_message().await?.map(|response| (response, (reader, sending))))
        });
        Ok(responses.boxed())
    }

    /// The first message of a client.
    ///
    /// # Errors
    /// When the connection breaks, or the client sends something else.
    pub async fn opening(&mut self) -> Result<proto::OpenStream, Status> {
        self.reader.next_message().await?.ok_or_else(|| Status::invalid_argument("the stream was not opened"))
    }

    /// The server's end. `service` turns the requests into answers, or refuses the stream.
    ///
    /// # Errors
    /// When the connection ends before the requests do.
    pub async fn serve<Request: Message + Default + 'static, Response: Message>(
        self,
        service: impl FnOnce(MessageStream<Request>) -> Result<MessageStream<Response>, Status>,
    ) -> Result<(), Status> {
        let Self { mut reader, mut writer } = self;
        let (sender, requests) = mpsc::channel(1);
        let responses = service(ReceiverStream::new(requests).map(Ok).boxed());
        let receiving = async move {
            while let Some(request) = reader.next_message().await? {
                // The service may have ended. To close with unread bytes would reset the connection, and could lose the last
                // responses.
                let _ = sender.send(request).await;
            }
            Ok(())
        };
        let sending = async {
            match responses {
                Ok(responses) => {
                    writer.send(KEEP_ALIVE, &()).await?;
                    writer.send_all(responses).await
                }
                Err(refusal) => writer.end(&refusal).await,
            }
        };
        tokio::try_join!(receiving, async { sending.await.map_err(broken) }).map(drop)
    }
}

fn broken(cause: impl std::fmt::Display) -> Status {
    Status::unknown(format!("the connection broke: {cause}"))
}

struct FrameReader<Reader> {
    reader: Reader,
    codec: LengthDelimitedCodec,
    buffer: BytesMut,
    /// It applies to each read, because a large frame may take longer.
    silence_limit: Duration,
}

impl<Reader: AsyncRead + Unpin> FrameReader<Reader> {
    /// `None` when the other end has sent all of its messages.
    async fn next_message<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        loop {
            match self.next_frame().await? {
                Frame::KeepAlive => {}
                Frame::Message(message) => return T::decode(message).map(Some).map_err(broken),
                Frame::End => return Ok(None),
            }
        }
    }

    async fn next_frame(&mut self) -> Result<Frame, Status> {
        let mut frame = self.next_bytes().await.map_err(broken)?;
        match frame.try_get_u8().map_err(broken)? {
            KEEP_ALIVE => Ok(Frame::KeepAlive),
            MESSAGE => Ok(Frame::Message(frame)),
            END => {
                let end = proto::EndOfStream::decode(frame).map_err(broken)?;
                match Code::from(end.code) {
                    Code::Ok => Ok(Frame::End),
                    code => Err(Status::new(code, end.message)),
                }
            }
            kind => Err(broken(format!("unknown kind of frame {kind}"))),
        }
    }

    async fn next_bytes(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some(frame) = self.codec.decode(&mut self.buffer)? {
                return Ok(frame.freeze());
            }
            if self.buffer.capacity() == self.buffer.len() {
                self.buffer.reserve(READ_BYTES);
            }
            if timeout(self.silence_limit, self.reader.read_buf(&mut self.buffer)).await?? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

struct FrameWriter<Writer> {
    writer: Writer,
    keep_alive_interval: Duration,
}

impl<Writer: AsyncWrite + Unpin> FrameWriter<Writer> {
    /// Sends the messages up to the first error, and then the end of the stream.
    async fn send_all(&mut self, messages: impl Stream<Item = Result<impl Message, Status>>) -> io::Result<()> {
        let mut messages = pin!(messages);
        loop {
            match timeout(self.keep_alive_interval, messages.next()).await {
                Ok(Some(Ok(message))) => self.send(MESSAGE, &message).await?,
                Ok(Some(Err(status))) => return self.end(&status).await,
                Ok(None) => return self.end(&Status::ok("")).await,
                Err(_) => self.send(KEEP_ALIVE, &()).await?,
            }
        }
    }

    async fn end(&mut self, status: &Status) -> io::Result<()> {
        self.send(END, &proto::EndOfStream { code: status.code().into(), message: status.message().to_owned() }).await
    }

    async fn send(&mut self, kind: u8, message: &impl Message) -> io::Result<()> {
        let length = 1 + message.encoded_len();
        let mut frame = Vec::with_capacity(size_of::<u32>() + length);
        frame.put_u32(u32::try_from(length).map_err(io::Error::other)?);
        frame.put_u8(kind);
        message.encode(&mut frame)?;
        self.writer.write_all(&frame).await?;
        self.writer.flush().await
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;
    use tokio::{io::DuplexStream, time::Instant};

    use super::*;

    fn connect() -> (FramedConnection<DuplexStream>, FramedConnection<DuplexStream>) {
        let (client, server) = tokio::io::duplex(1000);
        (FramedConnection::new(client, &Timing::default()), FramedConnection::new(server, &Timing::default()))
    }

    /// The responses to `requests`, and the error that ends them.
    async fn exchange(
        requests: impl Stream<Item = String> + Send + 'static,
        service: fn(MessageStream<String>) -> Result<MessageStream<String>, Status>,
    ) -> Vec<Result<String, Code>> {
        let (client, mut server) = connect();
        tokio::spawn(async move {
            assert_eq!(server.opening().await.unwrap().cluster, "c");
            server.serve(service).await
        });
        match client.call(&proto::OpenStream { cluster: "c".to_owned(), ..Default::default() }, requests).await {
            Ok(responses) => responses.map_err(|status| status.code()).collect().await,
            Err(refusal) => vec![Err(refusal.code())],
        }
    }

    #[tokio::test(start_paused = true)]
    async fn messages_of_all_sizes_arrive_in_order() {
        let messages = [0, 1, 999, 1000, 3 * READ_BYTES, 2].map(|bytes| "x".repeat(bytes));
        assert_eq!(exchange(stream::iter(messages.clone()), Ok).await, messages.map(Ok));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_and_a_failure_reach_a_client_that_keeps_sending() {
        let endless = || stream::repeat("x".to_owned());
        assert_eq!(exchange(endless(), |_| Err(Status::failed_precondition(""))).await, [Err(Code::FailedPrecondition)]);
        let failing =
            |requests: MessageStream<String>| Ok(requests.take(1).chain(stream::iter([Err(Status::data_loss(""))])).boxed());
        assert_eq!(exchange(endless(), failing).await, [Ok("x".to_owned()), Err(Code::DataLoss)]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_client_and_a_server_that_does_not_read_stay_connected() {
        async fn after_a_minute<T>(item: T) -> T {
            tokio::time::sleep(Duration::from_secs(60)).await;
            item
        }
        let messages = vec!["x".repeat(5000); 5];
        let expected: Vec<_> = messages.iter().cloned().map(Ok).collect();
        assert_eq!(exchange(stream::iter(messages.clone()).then(after_a_minute), Ok).await, expected);
        assert_eq!(exchange(stream::iter(messages), |requests| Ok(requests.then(after_a_minute).boxed())).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn both_ends_give_up_on_a_silent_peer() {
        let start = Instant::now();
        let (client, _silent) = connect();
        let called = client.call::<String, String>(&proto::OpenStream::default(), stream::pending()).await;
        assert_eq!(called.err().map(|status| status.code()), Some(Code::Unknown));
        assert_eq!(start.elapsed(), Duration::from_secs(2));
        let (_silent, server) = connect();
        assert_eq!(server.serve::<String, String>(Ok).await.unwrap_err().code(), Code::Unknown);
        assert_eq!(start.elapsed(), Duration::from_secs(4));
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_that_is_too_large_or_unknown_ends_the_connection() {
        for (bytes, expected) in [(&[255; 4][..], "too big"), (&[0, 0, 0, 1, 9], "unknown kind"), (&[0; 4], "Not enough bytes")] {
            let (mut client, server) = tokio::io::duplex(1000);
            client.write_all(bytes).await.unwrap();
            let error = FramedConnection::new(server, &Timing::default()).opening().await.unwrap_err();
            assert!(error.message().contains(expected), "{error}");
        }
    }
}
