//! The switch against hyper alone: the same bytes must give the same responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::time::{sleep, timeout};

use super::*;
use crate::http::{HttpServer, ServerOptions};

const HIT: &[u8] = b"POST / HTTP/1.1\r\nHost: a\r\nX-Tag: t\r\nContent-Length: 4\r\n\r\nhit!";
const MISS: &[u8] = b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 4\r\n\r\nmiss";

/// Answers what `handle` would, if the body begins with `hit`.
struct Echo(Arc<AtomicUsize>);

impl Shortcut for Echo {
    fn answer(&mut self, head: Head<'_>, body: &[u8], reply: &mut Reply) -> bool {
        reply.begin().extend(echo(&head.to_parts().unwrap(), body));
        reply.finish(UNIX_EPOCH, |_| ());
        let is_hit = body.starts_with(b"hit");
        self.0.fetch_add(is_hit.into(), Ordering::Relaxed);
        is_hit
    }
}

fn echo(parts: &http::request::Parts, body: &[u8]) -> Vec<u8> {
    [format!("{} {} {:?} ", parts.method, parts.uri, parts.headers).as_bytes(), body].concat()
}

async fn handle(request: Request<Incoming>) -> Response<Full<Bytes>> {
    let (parts, body) = request.into_parts();
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    tokio::task::yield_now().await;
    Response::new(Full::new(echo(&parts, &body).into()))
}

/// Sends `input` in pieces through a pipe of `pipe_bytes`. Returns the responses without their dates, and the shortcut's answers.
fn exchange(
    input: &[u8],
    piece_bytes: usize,
    pipe_bytes: usize,
    has_shortcut: bool,
) -> (String, usize) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let (hits, mut output) = (Arc::<AtomicUsize>::default(), Vec::new());
    let (client, connection) = duplex(pipe_bytes);
    let server = HttpServer::new(ServerOptions::new("test"), handle);
    let serve = async {
        match has_shortcut {
            true => server.serve_with_shortcut(connection, Echo(Arc::clone(&hits))).await,
            false => server.serve_connection(connection).await,
        }
    };
    let (mut reader, mut writer) = tokio::io::split(client);
    let write = async {
        for piece in input.chunks(piece_bytes) {
            writer.write_all(piece).await?;
            sleep(Duration::from_millis(1)).await;
        }
        // The clock advances only when the server has done all that it can.
        sleep(Duration::from_secs(1)).await;
        writer.shutdown().await
    };
    let all = async { tokio::join!(serve, write, reader.read_to_end(&mut output)) };
    drop(
        runtime
            .block_on(async { timeout(Duration::from_secs(3_600), all).await })
            .expect("the connection ends"),
    );
    let output = String::from_utf8_lossy(&output);
    let lines: Vec<_> = output.split("\r\n").filter(|line| !line.starts_with("date: ")).collect();
    (lines.join("\r\n"), hits.load(Ordering::Relaxed))
}

fn with_header(header: &str) -> Vec<u8> {
    format!("POST / HTTP/1.1\r\n{header}\r\nContent-Length: 4\r\n\r\nhit!").into_bytes()
}

fn long(start: &str, bytes: usize) -> Vec<u8> {
    let rest = "x".repeat(bytes - start.len());
    format!("POST / HTTP/1.1\r\nContent-Length: {bytes}\r\n\r\n{start}{rest}").into_bytes()
}

#[test]
fn the_shortcut_has_its_turn_again_after_each_request_that_hyper_serves() {
    let input = [HIT, MISS, HIT, &long("hit", 100_000), HIT, &long("hit", 20_000), MISS, MISS, HIT]
        .concat();
    for (piece_bytes, pipe_bytes) in [(usize::MAX, 1 << 20), (61, 7), (5_000, 100)] {
        let (responses, hits) = exchange(&input, piece_bytes, pipe_bytes, true);
        assert_eq!((responses.matches("200 OK").count(), hits), (9, 5));
        assert_eq!(responses, exchange(&input, piece_bytes, pipe_bytes, false).0);
    }
}

#[test]
fn an_unusual_request_gives_hyper_the_connection_for_good() {
    for header in
        ["Content-Length: 4", "Expect: 100-continue", "Upgrade: h2c", "Connection: upgrade"]
    {
        let (responses, hits) =
            exchange(&[HIT, &with_header(header), HIT].concat(), 50, 1_000, true);
        assert_eq!((responses.matches("200 OK").count(), hits), (3, 1), "{header}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_is_dropped_when_its_client_closes_the_connection() {
    let server = HttpServer::new(ServerOptions::new("test"), |request: Request<Incoming>| async {
        request.into_body().collect().await.unwrap();
        std::future::pending::<Response<Full<Bytes>>>().await
    });
    let (mut client, connection) = duplex(1_000);
    let leave = async {
        client.write_all(MISS).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        drop(client);
    };
    let serve = server.serve_with_shortcut(connection, Echo(Arc::default()));
    timeout(Duration::from_secs(60), async { tokio::join!(serve, leave) }).await.unwrap();
}

fn request() -> impl Strategy<Value = Vec<u8>> {
    let headers = prop::sample::select(vec![
        "Content-Length: 4",
        "Content-Length: 5",
        "Content-Length: +4",
        "Content-Length:",
        "Content-Length : 4",
        "Transfer-Encoding: chunked",
        "Transfer-Encoding: identity",
        "Connection: close",
        "Connection: Keep-Alive",
        "Connection: keep-alive, close",
        "Expect: 100-continue",
        "Upgrade: h2c",
        "X-Tag:  a \t",
        "X-Tag: a\r\n b",
        "X-Tag: a\nX-Tag: é",
        ": empty",
    ]);
    let whole = prop::sample::select(vec![
        HIT,
        MISS,
        b"\r\n",
        b"GET / HTTP/1.1\r\n\r\n",
        b"POST / HTTP/1.1\r\n\r\n",
        b"POST / HTTP/1.0\r\nContent-Length: 4\r\n\r\nhit!",
        b"POST /?a HTTP/1.1\r\nContent-Length: 4\r\n\r\nhit!",
        b"POST / HTTP/1.1\r\nContent-Length: 0004\r\n\r\nhit!",
        b"POST / HTTP/1.1\nContent-Length: 4\n\nhit!",
        b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhit!\r\n0\r\n\r\n",
    ]);
    let changed = (0..HIT.len(), any::<u8>(), 0..3).prop_map(|(at, byte, how)| {
        let mut bytes = HIT.to_vec();
        match how {
            0 => bytes[at] = byte,
            1 => bytes.insert(at, byte),
            _ => drop(bytes.remove(at)),
        }
        bytes
    });
    prop_oneof![
        6 => prop::sample::select(vec![HIT, MISS]).prop_map(<[u8]>::to_vec),
        2 => whole.prop_map(<[u8]>::to_vec),
        2 => headers.prop_map(with_header),
        3 => changed,
        1 => (30_usize..34).prop_map(|count| with_header(&vec!["X-Tag: a"; count].join("\r\n"))),
        1 => (BUFFER_BYTES - 60..BUFFER_BYTES).prop_map(|bytes| long("hit", bytes)),
    ]
}

proptest! {
    /// `PROPTEST_CASES` makes this a long fuzzing run.
    #[test]
    fn the_switch_and_hyper_agree_on_any_bytes(
        requests in prop::collection::vec(request(), 1..6),
        piece_bytes in prop_oneof![20_usize..200, Just(usize::MAX)],
        pipe_bytes in prop_oneof![16_usize..200, Just(1 << 20)],
    ) {
        let input = requests.concat();
        let (ours, _) = exchange(&input, piece_bytes, pipe_bytes, true);
        prop_assert_eq!(ours, exchange(&input, piece_bytes, pipe_bytes, false).0);
    }
}
