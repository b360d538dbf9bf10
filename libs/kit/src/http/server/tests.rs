use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http_body_util::Full;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;

use super::*;
use crate::http::read_body;

const GRACE: Duration = Duration::from_secs(5);

async fn echo(request: Request<Incoming>) -> Response<Full<Bytes>> {
    let deadline = Instant::now() + GRACE;
    let body = read_body(request.into_body(), 1 << 20, deadline).await.unwrap_or_default();
    Response::new(Full::new(body))
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn post(body: &str) -> String {
    format!("POST / HTTP/1.1\r\nHost: test\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// Reads until the response's body has arrived whole.
async fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    let mut buffer = [0_u8; 4096];
    while !text.ends_with(end) {
        let length = stream.read(&mut buffer).await.unwrap();
        assert_ne!(length, 0, "closed early after {text:?}");
        text.push_str(std::str::from_utf8(&buffer[..length]).unwrap());
    }
    text
}

async fn until(condition: impl Fn() -> bool) {
    tokio::time::timeout(GRACE, async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    })
    .await
    .expect("the condition holds in time");
}

#[tokio::test]
async fn a_connection_serves_many_requests() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    serve(listener, ServerOptions::new("test"), echo, &tasks);
    let mut client = TcpStream::connect(address).await.unwrap();
    for body in ["one", "two", "three"] {
        client.write_all(post(body).as_bytes()).await.unwrap();
        let response = read_until(&mut client, body).await;
        assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
        assert!(response.contains("date: "), "{response}");
        assert!(response.contains("connection: keep-alive\r\n"), "{response}");
    }
    let last = post("four").replace("\r\n\r\n", "\r\nConnection: close\r\n\r\n");
    client.write_all(last.as_bytes()).await.unwrap();
    let response = read_until(&mut client, "four").await;
    assert!(response.contains("connection: close\r\n"), "{response}");
    assert!(!response.contains("keep-alive"), "{response}");
    tasks.shutdown(GRACE).await;
}

/// Its client has given up, and may have written a newer value through another server.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_request_whose_client_has_left_the_backlog_never_starts() {
    let (listener, address) = listen().await;
    for _ in 0..ACCEPTS_IN_A_ROW {
        let mut gone = TcpStream::connect(address).await.unwrap();
        gone.write_all(post("late").as_bytes()).await.unwrap();
    }
    let started = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&started);
    let handler = move |request| {
        let started = Arc::clone(&counted);
        async move {
            started.fetch_add(1, Ordering::Relaxed);
            echo(request).await
        }
    };
    let tasks = TaskOwner::new("test");
    serve(listener, ServerOptions::new("test"), handler, &tasks);
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(post("wanted").as_bytes()).await.unwrap();
    read_until(&mut client, "wanted").await;
    tasks.shutdown(GRACE).await;
    assert_eq!(started.load(Ordering::Relaxed), 1);
}

/// The kernel drops a connection attempt that finds the backlog full, and the client repeats it only after a second.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_burst_of_connections_fits_into_the_backlog_and_is_accepted_in_small_steps() {
    let (listener, address) = listen().await;
    let (tasks, options) = (TaskOwner::new("test"), ServerOptions::new("test"));
    let metrics = options.metrics.clone();
    serve(listener, options, echo, &tasks);
    let mut first = TcpStream::connect(address).await.unwrap();
    first.write_all(post("one").as_bytes()).await.unwrap();
    read_until(&mut first, "one").await;
    // These calls block the only thread, so the server accepts nothing meanwhile.
    let connect = |_| std::net::TcpStream::connect_timeout(&address, GRACE).unwrap();
    let clients = Vec::from_iter((0..200).map(connect));
    let mut open = 1;
    while open <= 200 {
        tokio::task::yield_now().await;
        let before = std::mem::replace(&mut open, metrics.open_connections());
        assert!(open - before <= 16, "{} connections were accepted in a row", open - before);
    }
    drop(clients);
    tasks.shutdown(GRACE).await;
}

#[tokio::test]
async fn a_head_over_the_limit_is_answered_431() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    let options = ServerOptions { header_bytes_max: 1024, ..ServerOptions::new("test") };
    serve(listener, options, echo, &tasks);
    let mut client = TcpStream::connect(address).await.unwrap();
    let head = format!("GET / HTTP/1.1\r\nHost: test\r\nX-Long: {}\r\n\r\n", "x".repeat(2048));
    client.write_all(head.as_bytes()).await.unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
    tasks.shutdown(GRACE).await;
}

#[tokio::test]
async fn beyond_the_connection_limit_clients_are_closed_where_they_have_others_to_go_to() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    let options = ServerOptions {
        connections_max: 1,
        over_limit: OverLimit::IsClosed,
        ..ServerOptions::new("test")
    };
    let metrics = options.metrics.clone();
    serve(listener, options, echo, &tasks);
    let mut first = TcpStream::connect(address).await.unwrap();
    first.write_all(post("first").as_bytes()).await.unwrap();
    read_until(&mut first, "first").await;
    let mut second = TcpStream::connect(address).await.unwrap();
    let mut nothing = Vec::new();
    assert_eq!(second.read_to_end(&mut nothing).await.unwrap(), 0);
    assert_eq!(metrics.limit_stalls.get(), 1);
    drop(first);
    // As soon as the place is free.
    loop {
        let mut third = TcpStream::connect(address).await.unwrap();
        let sent = third.write_all(post("third").as_bytes()).await;
        let read = third.read(&mut [0; 1]).await;
        if sent.is_ok() && read.is_ok_and(|bytes| bytes == 1) {
            break;
        }
    }
    tasks.shutdown(GRACE).await;
}

#[tokio::test]
async fn at_the_connection_limit_clients_wait_for_a_place() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    let options = ServerOptions { connections_max: 1, ..ServerOptions::new("test") };
    let metrics = options.metrics.clone();
    serve(listener, options, echo, &tasks);
    let mut first = TcpStream::connect(address).await.unwrap();
    first.write_all(post("first").as_bytes()).await.unwrap();
    read_until(&mut first, "first").await;
    until(|| metrics.limit_stalls.get() > 0).await;
    assert!(!metrics.blocks_clients());
    let mut second = TcpStream::connect(address).await.unwrap();
    second.write_all(post("second").as_bytes()).await.unwrap();
    until(|| metrics.blocks_clients()).await;
    assert_eq!(metrics.connections.get(), 1);
    drop(first);
    read_until(&mut second, "second").await;
    tasks.shutdown(GRACE).await;
}

#[tokio::test]
async fn at_the_connection_limit_the_longest_idle_connection_makes_way() {
    for over_limit in [OverLimit::Waits, OverLimit::IsClosed] {
        let (listener, address) = listen().await;
        let tasks = TaskOwner::new("test");
        let options =
            ServerOptions { connections_max: 2, over_limit, ..ServerOptions::new("test") };
        let server = HttpServer::new(options, echo);
        let (running, owner) = (server.clone(), tasks.clone());
        tasks.spawn("server", async move { running.run(listener, &owner).await });
        let ask = async |client: &mut TcpStream| {
            client.write_all(post("answer").as_bytes()).await.unwrap();
            tokio::time::timeout(GRACE, read_until(client, "answer")).await.unwrap();
            for _ in 0..crate::http::connection::EVICTABLE_TICKS {
                server.shared.connections.sweep(60);
            }
        };
        let mut first = TcpStream::connect(address).await.unwrap();
        let mut second = TcpStream::connect(address).await.unwrap();
        ask(&mut second).await;
        ask(&mut first).await;
        ask(&mut TcpStream::connect(address).await.unwrap()).await;
        assert_eq!(second.read(&mut [0; 1]).await.unwrap(), 0);
        ask(&mut first).await;
        assert_eq!(server.shared.options.metrics.evictions.get(), 1);
        tasks.shutdown(GRACE).await;
    }
}

#[tokio::test]
async fn a_lame_duck_answers_the_next_request_of_a_kept_connection_and_then_ends_it() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    serve(
        listener,
        ServerOptions { lame_duck: GRACE * 2, ..ServerOptions::new("test") },
        echo,
        &tasks,
    );
    let mut kept = TcpStream::connect(address).await.unwrap();
    kept.write_all(post("one").as_bytes()).await.unwrap();
    read_until(&mut kept, "one").await;
    let client = async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await;
        }
        kept.write_all(post("two").as_bytes()).await.unwrap();
        let response = read_until(&mut kept, "two").await;
        assert!(response.contains("connection: close"), "{response}");
        assert_eq!(kept.read(&mut [0_u8; 16]).await.unwrap(), 0);
    };
    let (report, ()) = tokio::join!(tasks.shutdown(GRACE), client);
    assert!(report.overdue.is_empty(), "it ends with its last connection");
}

#[tokio::test]
async fn a_drain_finishes_the_request_at_hand_and_closes_idle_connections() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    let (entered, release) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
    let (count, gate) = (Arc::clone(&entered), Arc::clone(&release));
    let handler = move |request: Request<Incoming>| {
        let (count, gate) = (Arc::clone(&count), Arc::clone(&gate));
        async move {
            count.fetch_add(1, Ordering::SeqCst);
            gate.notified().await;
            echo(request).await
        }
    };
    serve(listener, ServerOptions::new("test"), handler, &tasks);
    let mut idle = TcpStream::connect(address).await.unwrap();
    let mut busy = TcpStream::connect(address).await.unwrap();
    busy.write_all(post("payload").as_bytes()).await.unwrap();
    until(|| entered.load(Ordering::SeqCst) == 1).await;
    let token = tasks.token();
    let client = async {
        token.cancelled().await;
        assert_eq!(idle.read(&mut [0_u8; 16]).await.unwrap(), 0, "the idle one is closed");
        release.notify_one();
        let response = read_until(&mut busy, "payload").await;
        assert!(response.contains("connection: close"), "{response}");
        assert_eq!(busy.read(&mut [0_u8; 16]).await.unwrap(), 0);
    };
    let (report, ()) = tokio::join!(tasks.shutdown(GRACE), client);
    assert!(report.overdue.is_empty());
}

/// Drives a connection in memory, so that time can be paused.
fn in_memory<H, F>(handler: H, tasks: &TaskOwner) -> (HttpServer<H>, tokio::io::DuplexStream)
where
    H: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
{
    let options = ServerOptions { idle_timeout: Duration::from_secs(3), ..ServerOptions::new("t") };
    let server = HttpServer::new(options, handler);
    let (client, io) = tokio::io::duplex(4096);
    let connection = server.clone();
    tasks.spawn("connection", async move { connection.serve_connection(io).await });
    (server, client)
}

#[tokio::test]
async fn a_connection_is_closed_only_after_it_was_idle_for_the_timeout() {
    let tasks = TaskOwner::new("test");
    let (server, mut client) = in_memory(echo, &tasks);
    let mut buffer = vec![0_u8; 4096];
    for _ in 0..4 {
        client.write_all(post("x").as_bytes()).await.unwrap();
        assert_ne!(client.read(&mut buffer).await.unwrap(), 0);
        for _ in 0..3 {
            server.shared.connections.sweep(3);
        }
    }
    server.shared.connections.sweep(3);
    assert_eq!(client.read(&mut buffer).await.unwrap(), 0, "idle for more than 3 ticks");
    tasks.shutdown(GRACE).await;
}

#[tokio::test]
async fn a_client_that_dawdles_over_its_head_is_dropped() {
    let tasks = TaskOwner::new("test");
    let (server, mut client) = in_memory(echo, &tasks);
    client.write_all(b"POST / HTTP/1.1\r\nHost: te").await.unwrap();
    until(|| server.shared.connections.len() == 1).await;
    for _ in 0..=(3 + crate::http::connection::CLOSE_TICKS) {
        server.shared.connections.sweep(3);
    }
    assert_eq!(client.read(&mut [0_u8; 64]).await.unwrap(), 0);
    until(|| server.shared.connections.len() == 0).await;
    tasks.shutdown(GRACE).await;
}

/// A connection that has answered with 1 MiB of `budget`, to a client that has read one byte.
async fn with_unread_answer(
    budget: &Budget,
    tasks: &TaskOwner,
) -> (Arc<Connections>, tokio::io::DuplexStream) {
    let budget = budget.clone();
    let handler = move |_request| {
        let answer = budget.reservation().attach(Bytes::from(vec![0; 1 << 20]));
        async move { Response::new(Full::new(answer)) }
    };
    let (server, mut client) = in_memory(handler, tasks);
    client.write_all(post("x").as_bytes()).await.unwrap();
    client.read_exact(&mut [0]).await.unwrap();
    (Arc::clone(&server.shared.connections), client)
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_is_dropped_and_its_answer_freed() {
    let (budget, tasks) = (Budget::default(), TaskOwner::new("test"));
    let (connections, _client) = with_unread_answer(&budget, &tasks).await;
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert_eq!((connections.len(), budget.used_bytes()), (1, 1 << 20));
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!((connections.len(), budget.used_bytes()), (0, 0));
}

/// The order to close once consumed the waker, and the connection never heard the order to drop.
#[tokio::test(start_paused = true)]
async fn a_connection_that_was_told_to_close_still_hears_that_it_is_dropped() {
    let tasks = TaskOwner::new("test");
    let (connections, _client) = with_unread_answer(&Budget::default(), &tasks).await;
    for _ in 0..=(3 + crate::http::connection::CLOSE_TICKS) {
        connections.sweep(3);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(connections.len(), 0);
}

#[tokio::test]
async fn a_running_handler_is_not_swept_away() {
    let tasks = TaskOwner::new("test");
    let gate = Arc::new(Notify::new());
    let entered = Arc::new(AtomicUsize::new(0));
    let (release, count) = (Arc::clone(&gate), Arc::clone(&entered));
    let handler = move |_request| {
        let (release, count) = (Arc::clone(&release), Arc::clone(&count));
        async move {
            count.fetch_add(1, Ordering::SeqCst);
            release.notified().await;
            Response::new(Full::new(Bytes::from_static(b"done")))
        }
    };
    let (server, mut client) = in_memory(handler, &tasks);
    client.write_all(post("x").as_bytes()).await.unwrap();
    until(|| entered.load(Ordering::SeqCst) == 1).await;
    for _ in 0..100 {
        server.shared.connections.sweep(3);
    }
    gate.notify_one();
    let mut buffer = vec![0_u8; 4096];
    let length = client.read(&mut buffer).await.unwrap();
    assert!(buffer[..length].ends_with(b"done"));
    drop(client);
    tasks.shutdown(GRACE).await;
}

#[tokio::test]
async fn hostile_bytes_end_the_connection_and_nothing_else() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    serve(listener, ServerOptions::new("test"), echo, &tasks);
    for bytes in [&b"\0\xff\xfe garbage\r\n\r\n"[..], b"POST / HTTP/9.9\r\n\r\n", b"\r\n\r\n\r\n"] {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(bytes).await.unwrap();
        client.shutdown().await.unwrap();
        drop(client.read_to_end(&mut Vec::new()).await);
    }
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(post("well").as_bytes()).await.unwrap();
    read_until(&mut client, "well").await;
    assert_eq!(tasks.shutdown(GRACE).await.overdue, Vec::<&str>::new());
}

#[tokio::test]
async fn a_client_that_writes_too_much_reads_its_answer_all_the_same() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    let refuse = |request: Request<Incoming>| async {
        let deadline = Instant::now() + GRACE;
        let refused = read_body(request.into_body(), 1 << 20, deadline).await.is_err();
        Response::new(Full::new(Bytes::from(format!("refused {refused}"))))
    };
    serve(listener, ServerOptions::new("test"), refuse, &tasks);
    let mut client = TcpStream::connect(address).await.unwrap();
    // More than the sockets' buffers hold, so that a server that stopped reading would be noticed.
    let body = "x".repeat((1 << 20) + (1 << 19));
    client.write_all(post(&body).as_bytes()).await.unwrap();
    read_until(&mut client, "refused true").await;
    tasks.shutdown(GRACE).await;
}

#[tokio::test]
async fn a_door_takes_what_is_not_http_and_lets_the_rest_pass() {
    let (listener, address) = listen().await;
    let tasks = TaskOwner::new("test");
    let server = HttpServer::new(ServerOptions::new("test"), echo);
    let owner = tasks.clone();
    tasks.spawn("server", async move {
        let door = |mut stream: TcpStream| async {
            let mut first = [0_u8; 1];
            stream.peek(&mut first).await.ok()?;
            if first == *b"J" {
                stream.write_all(b"native").await.ok()?;
                return None;
            }
            Some(stream)
        };
        server.run_with_door(listener, &owner, door).await;
    });
    let mut native = TcpStream::connect(address).await.unwrap();
    native.write_all(b"J").await.unwrap();
    read_until(&mut native, "native").await;
    let mut http = TcpStream::connect(address).await.unwrap();
    http.write_all(post("json").as_bytes()).await.unwrap();
    read_until(&mut http, "json").await;
    tasks.shutdown(GRACE).await;
}

#[tokio::test]
async fn a_client_that_closes_its_sending_half_gets_the_answer_to_a_get_and_none_to_a_post() {
    let tasks = TaskOwner::new("test");
    let (listener, address) = listen().await;
    let slow = |_| async {
        tokio::time::sleep(Duration::from_millis(20)).await;
        Response::new(Full::new(Bytes::from_static(b"healthy")))
    };
    serve(listener, ServerOptions::new("t"), slow, &tasks);
    let answer_to = async |request: &str| {
        let mut stream = std::net::TcpStream::connect(address).unwrap();
        std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        stream.set_nonblocking(true).unwrap();
        let mut stream = TcpStream::from_std(stream).unwrap();
        let mut answer = String::new();
        tokio::time::timeout(GRACE, stream.read_to_string(&mut answer)).await.unwrap().unwrap();
        answer
    };
    for request in ["GET / HTTP/1.0\r\n\r\n", "GET / HTTP/1.1\r\nHost: test\r\n\r\n"] {
        assert!(answer_to(request).await.ends_with("healthy"), "{request}");
    }
    assert_eq!(answer_to(&post("{}")).await, "");
}
