//! Planning how a node joins a cluster that exists. Pure.
//!
//! A process with an empty volume joins under an unused name. The catalog assigns it a fresh id,
//! bound to its token ([`ReplacementRow::token`]). Its only replica at first is that of the meta
//! group.

use stator_catalog::CatalogState;
use stator_catalog::rows::{
    ClusterRow, CountersRow, LastChange, NodeExtras, NodeRow, ReplacementRow, node_key,
    replacement_key,
};
use stator_core::change::{Change, catalog_write};
use stator_engine::Keyspace;
use stator_formats::message::{decode, encode};
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use stator_replication::EngineWrite;
use stator_volume::identity::bootstrap::{Applicant, Seat, lost_volume};
use stator_volume::identity::names::{is_address, is_node_name};

/// Makes the process that `body` describes a node. The answer is its [`Seat`]. Nothing changes for a process that has joined
/// already.
pub fn plan(
    body: &[u8],
    state: &CatalogState,
    cluster: &ClusterRow,
    counters: &mut CountersRow,
) -> Result<Change, ApiError> {
    let applicant: Applicant = decode(body).map_err(|problem| {
        ApiError::internal(format!("the request to join cannot be read: {problem}"))
    })?;
    if let Some(seat) = seat_of(state, cluster, &applicant)? {
        return Ok(Change { answer: encode(&seat), ..Change::default() });
    }
    let Applicant { name, rack, address, token, .. } = applicant;
    let mut writes = Vec::new();
    let before = state.replacements.get(&name);
    let mut replaced = before.map(|before| before.replaced.clone()).unwrap_or_default();
    if let Some(old) = state.nodes.values().find(|node| node.name == name) {
        replaced.push(old.node_id);
        let key = node_key(old.node_id);
        writes.push(EngineWrite { keyspace: Keyspace::Catalog, key, value: None });
    }
    let node = NodeRow {
        node_id: counters.next_node_id,
        name: name.clone(),
        incarnation: replaced.len() as u64 + 1,
        rack,
        extras: NodeExtras { address: Some(address), is_leaving: false },
    };
    counters.next_node_id.0 += 1;
    let seat = Seat { node_id: node.node_id, incarnation: node.incarnation, token: Some(token) };
    let node_id = node.node_id;
    let row = ReplacementRow { name, node_id, token, replaced, is_finished: true };
    writes.push(catalog_write(node_key(node_id), &node));
    writes.push(catalog_write(replacement_key(&row.name), &row));
    Ok(Change { writes, last_change: LastChange::All, answer: encode(&seat) })
}

/// The seat of a process that has joined already. `None` if it may join now.
///
/// # Errors
/// A human-readable reason why it cannot join.
pub(crate) fn seat_of(
    state: &CatalogState,
    cluster: &ClusterRow,
    applicant: &Applicant,
) -> Result<Option<Seat>, ApiError> {
    let Applicant { name, address, token, region, account_id, newest_level, .. } = applicant;
    if (region, account_id) != (&cluster.region, &cluster.account_id) {
        return Err(ApiError::validation(format!(
            "{name} is configured for region {region} account {account_id}, and this cluster has region {} account {}",
            cluster.region, cluster.account_id
        )));
    }
    if let Some(node) = state.nodes.values().find(|node| node.name == *name) {
        let row = state.replacements.get(name).filter(|row| row.node_id == node.node_id);
        if row.is_some_and(|row| row.token == *token) {
            let (node_id, incarnation) = (node.node_id, node.incarnation);
            return Ok(Some(Seat { node_id, incarnation, token: Some(*token) }));
        }
        if node.extras.is_leaving {
            return Err(ApiError::validation(format!(
                "the volume of {name} is empty, and {name} is leaving the cluster. When it has left, it can join again"
            )));
        }
        if !may_begin_anew(state, node, address) {
            return Err(ApiError::validation(lost_volume(name, cluster.cluster_id)));
        }
    }
    if state.replacements.get(name).is_some_and(|row| row.token == *token) {
        return Err(ApiError::validation(format!(
            "this process has joined as {name} before, and that node has left the cluster"
        )));
    }
    let level = state.formats.level;
    if level < FormatLevel::MEMBERS {
        return Err(needs_level("adding a node", FormatLevel::MEMBERS, level));
    }
    let demanded = state.formats.demanded;
    if *newest_level < demanded {
        return Err(ApiError::validation(format!(
            "the cluster writes formats of level {demanded}, but {name} knows levels up to {newest_level}: run a \
             newer storage-node"
        )));
    }
    if !is_node_name(name) {
        return Err(ApiError::validation(format!(
            "{name:?} cannot join: a node name may contain only letters, digits, dashes, dots and underscores"
        )));
    }
    check_address(state, name, address)?;
    Ok(None)
}

/// Rejects an address that is malformed or belongs to another node.
pub(super) fn check_address(
    state: &CatalogState,
    name: &str,
    address: &str,
) -> Result<(), ApiError> {
    if !is_address(address) {
        return Err(ApiError::validation(format!(
            "the address of {name} must be host:port, not {address:?}"
        )));
    }
    let mut others = state.nodes.values().filter(|node| node.name != name);
    match others.find(|node| node.extras.address.as_deref() == Some(address)) {
        Some(other) => Err(ApiError::validation(format!(
            "{address} is the address of {}, so {name} cannot use it",
            other.name
        ))),
        None => Ok(()),
    }
}

/// Whether a process at `address` with an empty volume may take the name of `held` without an
/// explicit replacement. It may if `held` joined from that address and votes in no group, because
/// then no vote or replica is lost. So a process that crashes before persisting its id simply joins
/// again.
fn may_begin_anew(state: &CatalogState, held: &NodeRow, address: &str) -> bool {
    held.extras.address.as_deref() == Some(address)
        && !state.groups.values().any(|group| group.voters.contains(&held.node_id))
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use stator_catalog::rows::{FormatsRow, GroupRow, Row as _};
    use stator_replication::{GroupId, NodeId};

    use super::*;

    pub(crate) fn node(id: u64, name: &str) -> NodeRow {
        NodeRow {
            node_id: NodeId(id),
            name: name.to_owned(),
            incarnation: 1,
            rack: "r".to_owned(),
            extras: NodeExtras::default(),
        }
    }

    /// The catalog of the founders `a`, `b` and `c`, which vote in the one data group.
    pub(crate) fn three_founders() -> CatalogState {
        let level = FormatLevel::MEMBERS;
        let nodes = [node(1, "a"), node(2, "b"), node(3, "c")];
        CatalogState {
            cluster: Some(Arc::new(cluster())),
            formats: FormatsRow { level, demanded: level },
            nodes: Arc::new(nodes.into_iter().map(|node| (node.node_id, node)).collect()),
            groups: Arc::new(
                [(
                    GroupId(1),
                    GroupRow {
                        group_id: GroupId(1),
                        voters: vec![NodeId(1), NodeId(2), NodeId(3)],
                    },
                )]
                .into(),
            ),
            ..CatalogState::default()
        }
    }

    fn cluster() -> ClusterRow {
        ClusterRow {
            cluster_id: 7,
            region: "us-east-1".to_owned(),
            account_id: "000000000000".to_owned(),
            created_millis: 0,
        }
    }

    /// Applies a change's writes to nodes and replacements.
    pub(crate) fn take(state: &mut CatalogState, change: Change) {
        for EngineWrite { key, value, .. } in change.writes {
            match key[0] {
                0x03 => {
                    let id = u64::from_be_bytes(key[1..].try_into().unwrap());
                    let nodes = Arc::make_mut(&mut state.nodes);
                    match value {
                        Some(row) => nodes.insert(NodeId(id), NodeRow::decode(&row).unwrap()),
                        None => nodes.remove(&NodeId(id)),
                    };
                }
                0x10 => {
                    let row = ReplacementRow::decode(&value.unwrap()).unwrap();
                    Arc::make_mut(&mut state.replacements).insert(row.name.clone(), row);
                }
                other => panic!("{other}"),
            }
        }
    }

    fn applicant(name: &str, token: u128) -> Applicant {
        Applicant {
            name: name.to_owned(),
            rack: "r".to_owned(),
            address: format!("{name}:7000"),
            token,
            region: "us-east-1".to_owned(),
            account_id: "000000000000".to_owned(),
            newest_level: FormatLevel::NEWEST,
        }
    }

    struct Fixture {
        state: CatalogState,
        counters: CountersRow,
    }

    impl Fixture {
        fn new() -> Self {
            let counters = CountersRow { next_node_id: NodeId(4), ..CountersRow::default() };
            Self { state: three_founders(), counters }
        }

        fn join(&mut self, applicant: &Applicant) -> Result<(u64, u64), String> {
            let body = encode(applicant);
            let change = plan(&body, &self.state, &cluster(), &mut self.counters);
            let change = change.map_err(|refused| refused.message.unwrap())?;
            let seat: Seat = decode(&change.answer).unwrap();
            assert_eq!(seat.token, Some(applicant.token));
            take(&mut self.state, change);
            Ok((seat.node_id.0, seat.incarnation))
        }

        fn refuses(&mut self, applicant: &Applicant, part: &str) {
            let refused = self.join(applicant).unwrap_err();
            assert!(refused.contains(part), "{refused}");
        }
    }

    #[test]
    fn a_process_gets_one_new_id_however_often_it_asks() {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.join(&applicant("d", 1)), Ok((4, 1)));
        assert_eq!(fixture.join(&applicant("d", 1)), Ok((4, 1)));
        assert_eq!(fixture.join(&applicant("e", 2)), Ok((5, 1)));
        let row = &fixture.state.nodes[&NodeId(4)];
        assert_eq!(row.extras.address.as_deref(), Some("d:7000"));
        assert_eq!(fixture.counters.next_node_id, NodeId(6));
    }

    #[test]
    fn a_name_that_has_a_node_is_refused() {
        let mut fixture = Fixture::new();
        fixture.refuses(&applicant("a", 1), "stator replace-node a");
        fixture.join(&applicant("d", 1)).unwrap();
        let elsewhere = Applicant { address: "other:7000".to_owned(), ..applicant("d", 2) };
        fixture.refuses(&elsewhere, "give this one another name");
    }

    #[test]
    fn a_process_that_forgot_its_id_joins_again_unless_a_group_relies_on_it() {
        let mut fixture = Fixture::new();
        fixture.join(&applicant("d", 1)).unwrap();
        assert_eq!(fixture.join(&applicant("d", 2)), Ok((5, 2)));
        assert!(!fixture.state.nodes.contains_key(&NodeId(4)));
        assert_eq!(fixture.state.replacements["d"].replaced, [NodeId(4)]);
        let voters = vec![NodeId(1), NodeId(2), NodeId(5)];
        fixture.state.groups =
            Arc::new([(GroupId(1), GroupRow { group_id: GroupId(1), voters })].into());
        fixture.refuses(&applicant("d", 3), "replace-node d");
    }

    #[test]
    fn a_late_application_does_not_bring_back_a_node_that_has_left() {
        let mut fixture = Fixture::new();
        fixture.join(&applicant("d", 1)).unwrap();
        Arc::make_mut(&mut fixture.state.nodes).remove(&NodeId(4));
        fixture.refuses(&applicant("d", 1), "has left");
        fixture.join(&applicant("d", 2)).unwrap();
    }

    #[test]
    fn mistakes_are_named() {
        let mut fixture = Fixture::new();
        let d = || applicant("d", 1);
        let elsewhere = Applicant { region: "eu-west-1".to_owned(), ..d() };
        fixture.refuses(&elsewhere, "configured for region eu-west-1");
        let other = Applicant { account_id: "1".to_owned(), ..d() };
        fixture.refuses(&other, "this cluster has region us-east-1 account 000000000000");
        let old = Applicant { newest_level: FormatLevel::FIRST, ..d() };
        fixture.refuses(&old, "run a newer storage-node");
        fixture.refuses(&Applicant { address: "d".to_owned(), ..d() }, "must be host:port");
        fixture.refuses(&applicant("d/e", 1), "a node name may contain only letters");
        fixture.join(&d()).unwrap();
        let same_address = Applicant { address: "d:7000".to_owned(), ..applicant("e", 2) };
        fixture.refuses(&same_address, "d:7000 is the address of d");
        fixture.state.formats = FormatsRow::default();
        fixture.refuses(&applicant("e", 2), "stator raise-formats");
        // What to do about a lost volume is the same at every level.
        fixture.refuses(&applicant("a", 2), "replace-node a");
    }
}
