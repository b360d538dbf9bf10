//! Orders the IAM calls of one plan, so that a revocation waits for no grant, and no team for another.

use std::collections::BTreeMap;

use super::{Call, Entity, wanted::Wanted};

/// The calls for at most one entity of each team. The host is one team, and each guest is another.
pub type Turn = Vec<(Entity, Call)>;

/// Splits `changes` into turns. The turns that only give grants to service accounts come last.
///
/// The calls of one entity stay together and in order. Within either group, a team's entities keep their order too.
pub fn turns(wanted: &Wanted, changes: Vec<(Entity, Call)>) -> Vec<Turn> {
    let mut turns = BTreeMap::<(bool, usize), Turn>::new();
    // For each group and team: its last entity, and the number of that entity's turn.
    let mut last = BTreeMap::<(bool, Option<String>), (Entity, usize)>::new();
    for (entity, call) in changes {
        let role = entity.role_of_overflow_policy().unwrap_or_else(|| entity.clone());
        let only_grants = role.is_of_service_account() && !wanted.narrowing.contains(&role);
        let team = role.guest().map(str::to_owned);
        let (previous, number) =
            last.entry((only_grants, team)).or_insert_with(|| (entity.clone(), 0));
        if *previous != entity {
            (*previous, *number) = (entity.clone(), *number + 1);
        }
        turns.entry((only_grants, *number)).or_default().push((entity, call));
    }
    turns.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revocations_go_first_and_teams_take_turns() {
        let guest = |account| Entity::of_guest("blog", account);
        let host = Entity::of_service_account;
        let entities = [guest("a"), guest("a"), guest("b"), guest("c"), host("new"), host("old")];
        let mut wanted = Wanted::default();
        wanted.narrowing.extend([guest("c"), host("old")]);
        let changes = entities.map(|entity| (entity, Call::new("Any")));
        let entities_of = |turn: Turn| Vec::from_iter(turn.into_iter().map(|(entity, _)| entity));
        let found = Vec::from_iter(turns(&wanted, changes.into()).into_iter().map(entities_of));
        let expected = [
            vec![guest("c"), host("old")],
            vec![guest("a"), guest("a"), host("new")],
            vec![guest("b")],
        ];
        assert_eq!(found, expected);
    }
}
