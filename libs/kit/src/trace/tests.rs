use super::*;

/// `tracing` caches the filter's decisions for the whole process.
static ONE_SUBSCRIBER: Mutex<()> = Mutex::new(());

fn log_of(filter: &str, work: impl Future<Output = ()>) -> String {
    let _alone = ONE_SUBSCRIBER.lock();
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(file.reopen().unwrap())
        .with_env_filter(filter)
        .finish();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    tracing::subscriber::with_default(subscriber, || runtime.block_on(work));
    std::fs::read_to_string(file.path()).unwrap()
}

fn id() -> RequestId {
    RequestId::from_bits(7)
}

fn begin(operation: &str) -> Trace {
    Trace::begin(&HeaderMap::new(), Some(operation), id)
}

fn carrying(id: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(ID_HEADER, HeaderValue::from_str(id).unwrap());
    headers
}

async fn outgoing() -> HeaderMap {
    let mut headers = HeaderMap::new();
    inject(&mut headers);
    headers
}

#[test]
fn without_a_filter_nothing_is_allocated_sent_or_logged() {
    let log = log_of("info", async {
        let trace = begin("PutItem");
        assert!(trace.0.is_none());
        assert!(trace.scope(outgoing()).await.is_empty());
    });
    assert_eq!(log, "");
}

#[test]
fn log_call_and_answer_have_the_same_id() {
    let log = log_of("request=debug", async {
        let trace = begin("PutItem");
        assert_eq!(trace.scope(outgoing()).await, carrying(id().as_str()));
        assert!(outgoing().await.is_empty());
        let mut answer_id = None;
        trace.record_answer(StatusCode::OK, &mut answer_id);
        assert_eq!(answer_id, Some(id().header_value()));
    });
    for part in [id().as_str(), "PutItem", "status=200"] {
        assert_eq!(log.matches(part).count(), 1, "{part} in {log}");
    }
}

#[test]
fn the_first_table_and_each_group_are_logged_in_one_line() {
    let log = log_of("request=debug", async {
        let work = async {
            record_table(&"x".repeat(TABLE_BYTES_MAX + 1));
            for (table, group) in [("first\ntable", 3), ("second", 4), ("third", 3)] {
                record_table(table);
                record_group(group);
            }
        };
        begin("BatchGetItem").scope(work).await;
    });
    for part in ["table=", "first", "group=3", "group=4", "\n"] {
        assert_eq!(log.matches(part).count(), 1, "{part} in {log}");
    }
}

#[test]
fn the_slow_log_has_only_slow_requests_even_if_cancelled() {
    let log = log_of("slow_request=debug", async {
        begin("GetItem").scope(tokio::time::sleep(SLOW / 2)).await;
        let stuck = begin("Scan").scope(std::future::pending::<()>());
        assert!(tokio::time::timeout(SLOW * 2, stuck).await.is_err());
    });
    assert_eq!(log.lines().count(), 1, "{log}");
    assert!(log.contains("Scan") && log.contains(id().as_str()), "{log}");
}

#[test]
fn a_received_id_is_passed_on_without_a_filter() {
    let log = log_of("info", async {
        let headers = carrying(RequestId::from_bits(8).as_str());
        for trace in [Trace::begin(&headers, None, id), Trace::resume(&headers)] {
            assert_eq!(trace.scope(outgoing()).await, headers);
        }
    });
    assert_eq!(log, "");
}

#[test]
fn a_malformed_id_is_ignored() {
    let log = log_of("request=debug", async {
        for bad in [String::new(), "A".repeat(51), "A".repeat(53), "\"".repeat(52)] {
            assert!(Trace::resume(&carrying(&bad)).0.is_none(), "{bad}");
        }
    });
    assert_eq!(log, "");
}

#[test]
fn an_id_of_the_store_is_kept_and_logged() {
    let log = log_of("request=debug", async {
        let mut answer_id = Some(HeaderValue::from_static("STORE"));
        begin("PutItem").record_answer(StatusCode::OK, &mut answer_id);
        assert_eq!(answer_id, Some(HeaderValue::from_static("STORE")));
    });
    assert!(log.contains("upstream_id=\"STORE\""), "{log}");
}
