//! Clients that send requests all the time, and note each failure.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

pub struct Connection {
    stream: BufReader<TcpStream>,
    /// The server has said that it will close it.
    pub is_closing: bool,
}

impl Connection {
    pub fn open(address: &str) -> io::Result<Connection> {
        let stream = TcpStream::connect((address, 80))?;
        stream.set_read_timeout(Some(Duration::from_secs(20)))?;
        Ok(Connection { stream: BufReader::new(stream), is_closing: false })
    }

    pub fn get(&mut self) -> io::Result<()> {
        self.stream.get_mut().write_all(b"GET / HTTP/1.1\r\nhost: shop.example.test\r\n\r\n")?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && self.stream.read_line(&mut head)? > 0 {}
        head.make_ascii_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let length = length.filter(|_| head.starts_with("http/1.1 200")).ok_or_else(|| io::Error::other(head.clone()))?;
        self.is_closing = head.contains("connection: close");
        self.stream.read_exact(&mut vec![0; length])
    }
}

pub struct Visitors {
    is_done: Arc<AtomicBool>,
    threads: Vec<JoinHandle<(usize, Vec<String>)>>,
}

impl Visitors {
    /// One keeps its connection as long as it may, and one opens a new one for each request.
    pub fn start(address: &str) -> Visitors {
        let is_done = Arc::new(AtomicBool::new(false));
        let visit = |keeps_connection: bool| {
            let (address, is_done) = (address.to_owned(), is_done.clone());
            thread::spawn(move || {
                let (mut requests, mut failures, mut kept) = (0, Vec::new(), None);
                while !is_done.load(Ordering::Relaxed) {
                    let connection = kept.take().map_or_else(|| Connection::open(&address), Ok);
                    match connection.and_then(|mut connection: Connection| connection.get().map(|()| connection)) {
                        Ok(connection) => kept = (keeps_connection && !connection.is_closing).then_some(connection),
                        Err(error) => failures.push(error.to_string()),
                    }
                    requests += 1;
                    thread::sleep(Duration::from_millis(10));
                }
                (requests, failures)
            })
        };
        Visitors { threads: vec![visit(true), visit(false)], is_done }
    }

    pub fn have_seen_no_failure(self, during: &str) {
        self.is_done.store(true, Ordering::Relaxed);
        for thread in self.threads {
            let (requests, failures) = thread.join().unwrap();
            assert!(requests > 0 && failures.is_empty(), "during {during}, these of {requests} requests failed: {failures:?}");
        }
    }
}
