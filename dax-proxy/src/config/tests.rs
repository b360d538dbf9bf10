use clap::{CommandFactory as _, FromArgMatches as _};

use super::*;

/// What the arguments alone say: keys in the environment of whoever runs the tests are not meant.
fn options(arguments: &[&str]) -> Result<Options, ConfigError> {
    let command = Cli::command().mut_subcommands(|command| {
        command.mut_args(|argument| argument.env(clap::builder::Resettable::Reset))
    });
    let matches = command.try_get_matches_from(arguments).unwrap();
    command_of(Cli::from_arg_matches(&matches).unwrap()).options()
}

fn command_of(cli: Cli) -> Command {
    let Action::Run(command) = cli.action else { panic!("{:?}", cli.action) };
    command
}

#[test]
fn the_flags_are_consistent_and_each_has_a_variable() {
    Cli::command().debug_assert();
    for command in Cli::command().get_subcommands() {
        for argument in command.get_arguments().filter(|argument| argument.get_id() != "help") {
            assert!(argument.get_env().is_some(), "{}", argument.get_id());
        }
    }
}

#[test]
fn dev_stays_on_loopback_and_serve_has_a_key_or_looks_for_one() {
    assert!(options(&["dax-proxy", "dev"]).is_ok());
    let kept = options(&["dax-proxy", "dev", "--data-dir", "d", "--peer-listen", "127.0.0.1:0"]);
    assert!(kept.unwrap().data_dir.is_some());
    let logged = ["dax-proxy", "dev", "--log-filter=debug"];
    assert_eq!(command_of(Cli::parse_from(logged)).telemetry().log_filter, "debug");
    let open = options(&["dax-proxy", "dev", "--listen", "0.0.0.0:8111"]);
    assert!(matches!(open, Err(ConfigError::NotLoopback("--listen", _))));
    let serve = [
        "dax-proxy",
        "serve",
        "--upstream",
        "http://db:8000",
        "--credentials-file",
        "c",
        "--data-dir",
        "d",
    ];
    assert!(matches!(options(&serve).unwrap().upstream_key, crate::run::UpstreamKey::Chain { .. }));
    let with_key =
        [&serve[..], &["--aws-access-key-id", "a", "--aws-secret-access-key", "b"]].concat();
    assert!(options(&with_key).is_ok());
}

#[test]
fn a_sidecar_stays_on_loopback_and_has_a_key() {
    let sidecar = ["dax-proxy", "sidecar", "--cluster", "http://a:8111,http://b:8111"];
    assert!(matches!(options(&sidecar), Err(ConfigError::NoKeyOrRole)));
    let with_key =
        [&sidecar[..], &["--aws-access-key-id", "a", "--aws-secret-access-key", "b"]].concat();
    let made = options(&with_key).unwrap();
    assert!(made.sidecar && made.region.is_none() && !made.cache.strong_fills);
    assert_eq!(made.other_upstreams, ["http://b:8111"]);
    let open = [&with_key[..], &["--listen", "0.0.0.0:8111"]].concat();
    let refused = options(&open);
    assert!(matches!(refused, Err(ConfigError::NotLoopback(..))));
}

#[test]
fn a_cluster_knows_which_node_is_which() {
    let refused = |arguments: &[&str]| {
        let all = [&["dax-proxy", "dev"], arguments].concat();
        options(&all).err().map(|error| error.to_string())
    };
    let two = ["--peers", "a=127.0.0.1:1,b=127.0.0.1:2"];
    let named = |name| [&two[..], &["--node-name", name]].concat();
    assert_eq!(refused(&named("a")), None);
    assert!(refused(&two).is_some_and(|error| error.contains("needs --node-name")));
    assert!(refused(&named("c")).is_some_and(|error| error.contains("c is not in")));
    for same in ["a=127.0.0.1:1,a=127.0.0.1:2", "a=127.0.0.1:1,b=127.0.0.1:1"] {
        let refused = refused(&["--peers", same, "--node-name", "a"]);
        assert!(refused.is_some_and(|error| error.contains("twice")), "{same}");
    }
    assert!(refused(&["--lease", "dax"]).is_some_and(|error| error.contains("--peers")));
}

#[test]
fn a_ttl_of_zero_is_for_ever_for_items_and_never_for_pages() {
    let options =
        options(&["dax-proxy", "dev", "--item-ttl-millis", "0", "--query-ttl-millis", "0"]);
    let cache = options.unwrap().cache;
    assert_eq!((cache.item_ttl, cache.query_ttl), (None, None));
}

#[test]
fn the_coherent_mode_reads_consistently() {
    let coherent = ["dax-proxy", "dev", "--coherent"];
    assert!(options(&coherent).unwrap().coherence.is_some());
    let eventual = [&coherent[..], &["--fill-consistency", "eventual"]].concat();
    assert!(matches!(options(&eventual), Err(ConfigError::CoherentFills)));
    assert!(options(&["dax-proxy", "dev"]).unwrap().coherence.is_none());
}

#[test]
fn an_upstream_is_an_endpoint() {
    for bad in ["db:8000", "ftp://db", "http://db:8000/path"] {
        let result = options(&["dax-proxy", "dev", "--upstream", bad]);
        assert!(matches!(result, Err(ConfigError::Upstream(_))), "{bad}");
    }
}

#[test]
fn queries_are_fresh_only_on_request_and_a_table_has_one_ttl() {
    let cache =
        |flags: &[&str]| options(&[&["dax-proxy", "dev"], flags].concat()).map(|all| all.cache);
    assert!(!cache(&[]).unwrap().fresh_queries);
    assert!(cache(&["--fresh-queries"]).unwrap().fresh_queries);
    let ttls = cache(&["--table-item-ttl-millis=orders=5, users=0"]).unwrap().item_ttls;
    let expected =
        [("orders".to_owned(), Some(Duration::from_millis(5))), ("users".to_owned(), None)];
    assert_eq!(ttls, expected.into());
    let twice = cache(&["--table-query-ttl-millis=orders=5,orders=6"]);
    assert!(matches!(twice, Err(ConfigError::SameTable(..))));
    for bad in ["orders", "orders=5s", "=5", "arn:aws:dynamodb:a:1:table/orders=5"] {
        assert!(
            Cli::try_parse_from(["dax-proxy", "dev", "--table-item-ttl-millis", bad]).is_err(),
            "{bad}"
        );
    }
}

#[test]
fn several_upstreams_have_one_scheme() {
    let with = |upstreams| options(&["dax-proxy", "dev", "--upstream", upstreams]);
    assert_eq!(with("http://a:1,http://b:1").unwrap().other_upstreams, ["http://b:1"]);
    assert!(matches!(with("https://a:1,http://b:1"), Err(ConfigError::MixedSchemes)));
}

#[test]
fn a_node_with_peers_has_a_lame_duck_by_default_and_lists_may_have_spaces() {
    let serve = [
        "dax-proxy",
        "serve",
        "--upstream=http://a:1, http://b:1",
        "--credentials-file=c",
        "--data-dir=d",
    ];
    for mode in [&serve[..], &["dax-proxy", "dev"]] {
        let lame_duck = |flags: &[&str]| {
            command_of(Cli::parse_from([mode, flags].concat())).lame_duck().as_secs()
        };
        let peers = "--peers=a=a:1, b=b:1";
        assert_eq!(
            [lame_duck(&[]), lame_duck(&[peers]), lame_duck(&[peers, "--lame-duck-millis=0"])],
            [0, 10, 0],
            "{mode:?}"
        );
    }
}
