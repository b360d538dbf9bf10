//! Which nodes a client learns of (docs/internals/dax-protocol.md, "endpoints (cluster discovery and health check)").

use std::net::SocketAddr;

use stator_dax_cluster::Member;
use stator_dax_codec::native::Endpoint;

/// The port that a client has connected to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientPort {
    pub(crate) address: SocketAddr,
    pub(crate) tls: bool,
}

/// The nodes that this client can reach: by the family of its address, and under TLS if it uses TLS. One of them is the
/// leader, because clients do not start without one, though any node takes any request. If the cluster names no such
/// node, or there is no cluster, this node names itself by the address that the client has used.
pub(super) fn endpoints(
    node_id: i64,
    members: &[Member],
    port: ClientPort,
    zone: &str,
) -> Vec<Endpoint> {
    let address = port.address.ip().to_canonical();
    let mut reachable: Vec<(i64, SocketAddr, bool)> = members
        .iter()
        .filter(|member| member.address.is_ipv4() == address.is_ipv4())
        .filter_map(|member| {
            let port = if port.tls { member.tls_port? } else { member.address.port() };
            let address = SocketAddr::new(member.address.ip(), port);
            Some((member.node_id, address, member.leader))
        })
        .collect();
    if reachable.is_empty() {
        let address = SocketAddr::new(address, port.address.port());
        reachable.push((node_id, address, true));
    }
    let leader = reachable.iter().position(|(.., leader)| *leader);
    let leader = leader.unwrap_or_default();
    let leader_id = reachable.get(leader).map_or(node_id, |(id, ..)| *id);
    let endpoint = |(node_id, address, _): &(i64, SocketAddr, bool)| Endpoint {
        node_id: *node_id,
        host_name: format!("dax-{:012x}", node_id & 0xffff_ffff_ffff),
        address: address.ip(),
        port: address.port(),
        leader: *node_id == leader_id,
        availability_zone: zone.to_owned(),
        leader_session_id: leader_id,
    };
    reachable.iter().map(endpoint).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node_id: i64, address: &str, leader: bool) -> Member {
        Member {
            name: format!("n{node_id}"),
            node_id,
            address: address.parse().unwrap(),
            tls_port: Some(9111),
            leader,
        }
    }

    /// Address and leadership of the nodes that a client of node 7 learns of.
    fn told(members: &[Member], address: &str, tls: bool) -> Vec<(String, bool)> {
        let address = address.parse().unwrap();
        endpoints(7, members, ClientPort { address, tls }, "z")
            .iter()
            .map(|node| {
                let address = SocketAddr::new(node.address, node.port);
                (address.to_string(), node.leader)
            })
            .collect()
    }

    fn expected(nodes: &[(&str, bool)]) -> Vec<(String, bool)> {
        let owned = |(address, leader): &(&str, bool)| ((*address).to_owned(), *leader);
        nodes.iter().map(owned).collect()
    }

    #[test]
    fn whoever_came_through_tls_goes_on_through_tls_also_at_a_node_that_is_not_listed() {
        let others = [member(1, "10.0.0.1:8111", false), member(2, "10.0.0.2:8111", true)];
        assert_eq!(
            told(&others, "10.0.0.7:9111", true),
            expected(&[("10.0.0.1:9111", false), ("10.0.0.2:9111", true)])
        );
        assert_eq!(
            told(&others, "10.0.0.7:8111", false),
            expected(&[("10.0.0.1:8111", false), ("10.0.0.2:8111", true)])
        );
    }

    #[test]
    fn there_is_always_one_leader() {
        let replicas = [member(1, "10.0.0.1:8111", false), member(2, "10.0.0.2:8111", false)];
        assert_eq!(
            told(&replicas, "10.0.0.7:8111", false),
            expected(&[("10.0.0.1:8111", true), ("10.0.0.2:8111", false)])
        );
        let alone = expected(&[("10.0.0.7:8111", true)]);
        assert_eq!(told(&[], "10.0.0.7:8111", false), alone);
    }

    #[test]
    fn addresses_are_of_the_clients_own_family() {
        let members = [member(1, "10.0.0.1:8111", true), member(2, "[fd00::2]:8111", false)];
        let four = expected(&[("10.0.0.1:8111", true)]);
        assert_eq!(told(&members, "10.0.0.7:8111", false), four);
        assert_eq!(told(&members, "[::ffff:10.0.0.7]:8111", false), four);
        let six = expected(&[("[fd00::2]:8111", true)]);
        assert_eq!(told(&members, "[fd00::7]:8111", false), six);
        let itself = expected(&[("[fd00::7]:8111", true)]);
        assert_eq!(told(&members[..1], "[fd00::7]:8111", false), itself);
    }
}
