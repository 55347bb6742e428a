//! Edits the text of a formation file so that it has the members of a membership. Comments and layout stay.

use std::collections::BTreeSet;

use sitegate_protocol::{MemberId, Membership, Profile, Role};
use toml_edit::{Array, ArrayOfTables, DocumentMut, Item, Table, TableLike, Value};

use crate::address::Address;

/// `text` with the members of `membership`, and without former sites in `order` and `never`. A text that
/// needs no change, or is not TOML, is returned as it is.
pub fn with_members(text: &str, membership: &Membership) -> String {
    let Ok(mut document) = text.parse::<DocumentMut>() else { return text.to_owned() };
    let written = document.get("member").cloned().and_then(|item| item.into_array_of_tables().ok());
    let written = written.unwrap_or_default();
    let former = former_sites(&written, membership);
    let edited = edit_members(written, membership);
    if !drop_sites(&mut document, &former, membership) && edited.is_none() {
        return text.to_owned();
    }
    if let Some(members) = edited {
        document.insert("member", Item::ArrayOfTables(members));
    }
    document.to_string()
}

fn name_of(entry: &Table) -> Option<&str> {
    entry.get("name")?.as_str()
}

/// The names that the text or the membership knows, and that no site has now. Any other unknown name is a
/// mistake, and is left for the parser.
fn former_sites(written: &ArrayOfTables, membership: &Membership) -> BTreeSet<String> {
    let retired = membership.retired.values().map(|profile| profile.name.as_str());
    let is_site = |name: &str| sites(membership).any(|site| site == name);
    written
        .iter()
        .filter_map(name_of)
        .chain(retired)
        .filter(|name| !is_site(name))
        .map(str::to_owned)
        .collect()
}

fn sites(membership: &Membership) -> impl Iterator<Item = &str> {
    let profiles = membership.members.values().map(|entry| &entry.profile);
    profiles.filter(|profile| profile.role == Role::Site).map(|profile| profile.name.as_str())
}

/// The `[[member]]` entries that `membership` calls for; `None` if they are those that are written.
fn edit_members(written: ArrayOfTables, membership: &Membership) -> Option<ArrayOfTables> {
    let mut members = ArrayOfTables::new();
    let mut listed = BTreeSet::new();
    let mut is_edited = false;
    for mut entry in written {
        match name_of(&entry).and_then(|name| membership.named(name)).filter(|id| listed.insert(*id)) {
            Some(id) => {
                is_edited |= edit_member(&mut entry, id, &membership.members[&id].profile);
                members.push(entry);
            }
            None => is_edited = true,
        }
    }
    for (id, member) in membership.members.iter().filter(|(id, _)| !listed.contains(id)) {
        let mut entry = Table::new();
        is_edited |= edit_member(&mut entry, *id, &member.profile);
        members.push(entry);
    }
    is_edited.then_some(members)
}

/// Returns whether anything had to change.
fn edit_member(entry: &mut Table, id: MemberId, profile: &Profile) -> bool {
    let id = i64::from(id.get());
    let role = crate::member::Role::from(profile.role).to_string();
    let addresses = match &profile.addresses[..] {
        [only] => Value::from(only),
        all => all.iter().collect(),
    };
    let parsed = |value: &Value| texts(value).map(|text| text.parse().ok()).collect::<Vec<Option<Address>>>();
    let written = |key| entry.get(key).and_then(Item::as_value);
    let keys = [
        ("id", written("id").and_then(Value::as_integer) == Some(id), Value::from(id)),
        ("name", name_of(entry) == Some(&profile.name), Value::from(&profile.name)),
        ("role", written("role").and_then(Value::as_str) == Some(&role), Value::from(&role)),
        ("address", written("address").map(parsed) == Some(parsed(&addresses)), addresses),
    ];
    let mut is_edited = false;
    for (key, _, value) in keys.into_iter().filter(|(_, is_right, _)| !is_right) {
        set(entry, key, value);
        is_edited = true;
    }
    is_edited
}

/// The strings of a list. A single string needs no brackets.
fn texts(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().into_iter().flatten().chain([value]).filter_map(Value::as_str)
}

/// Sets a key, and keeps the comments around it.
fn set(table: &mut dyn TableLike, key: &str, mut value: Value) {
    match table.get_mut(key).and_then(Item::as_value_mut) {
        Some(old) => {
            *value.decor_mut() = old.decor().clone();
            *old = value;
        }
        None => drop(table.insert(key, Item::Value(value))),
    }
}

/// Takes `former` out of every `order` and `never`. Returns whether any had one of them.
fn drop_sites(document: &mut DocumentMut, former: &BTreeSet<String>, membership: &Membership) -> bool {
    let mut is_edited = false;
    let mut edit = |terms: &mut dyn TableLike| {
        for key in ["order", "never"] {
            let Some(written) = terms.get(key).and_then(Item::as_value) else { continue };
            if !texts(written).any(|site| former.contains(site)) {
                continue;
            }
            let mut kept: Array = texts(written).filter(|site| !former.contains(*site)).collect();
            is_edited = true;
            if kept.is_empty() && key == "order" {
                // An empty order is refused, and without the key the ticket would get the order of the
                // defaults.
                kept.extend(sites(membership));
                if kept.is_empty() {
                    // No site is left, as after a recovery on an arbitrator, so the defaults have no order
                    // either.
                    terms.remove(key);
                    continue;
                }
            }
            set(terms, key, kept.into());
        }
    };
    document.get_mut("ticket-defaults").and_then(Item::as_table_like_mut).into_iter().for_each(&mut edit);
    if let Some(tickets) = document.get_mut("ticket").and_then(Item::as_table_like_mut) {
        tickets.iter_mut().filter_map(|(_, terms)| terms.as_table_like_mut()).for_each(&mut edit);
    }
    is_edited
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use sitegate_host::diagnostic::Source;
    use sitegate_protocol::{Epoch, Identities};

    use super::*;
    use crate::member::Origin;
    use crate::{Formation, profiles};

    fn formation(text: &str) -> Formation {
        Formation::parse(&sitegate_host::diagnostic::Source::new("formation.toml", text)).unwrap()
    }

    const TEXT: &str = r#"formation = "acme" # ours

# The first site.
[[member]]
id = 1
name = "paris"
role = "site"
address = "192.0.2.1" # behind the firewall

[[member]]
id = 2
name = "lyon"
role = "site"
address = ["192.0.2.2"]

[ticket-defaults]
acquire-after = "30s"
order = ["lyon", "paris"] # lyon is faster

[ticket.db]
order = "lyon"
never = ["lyon"]
"#;

    fn membership_of(text: &str) -> Membership {
        Membership::original(Identities { epoch: Epoch(1), of: BTreeMap::new() }, &profiles(&formation(text)))
    }

    #[test]
    fn text_with_current_members_is_unchanged() {
        assert_eq!(with_members(TEXT, &membership_of(TEXT)), TEXT);
        assert_eq!(with_members("not = toml = at all", &membership_of(TEXT)), "not = toml = at all");
    }

    #[test]
    fn members_are_replaced_and_comments_stay() {
        let other = TEXT.replace("lyon", "rome").replace("id = 2", "id = 4").replace("2.1\"", "2.9\"");
        let membership = membership_of(&other);
        let text = with_members(TEXT, &membership);
        assert_eq!(profiles(&formation(&text)), profiles(&formation(&other)));
        for kept in [
            "# The first site.\n[[member]]\nid = 1",
            "\"192.0.2.9:9929\" # behind the firewall\n\n[[member]]\nid = 4\nname = \"rome\"",
            "order = [\"paris\"] # lyon is faster",
            "order = [\"paris\", \"rome\"]\nnever = []",
        ] {
            assert!(text.contains(kept), "{kept}\n{text}");
        }
    }

    #[test]
    fn a_successor_with_the_same_name_keeps_its_place_in_the_order() {
        let other = TEXT.replace("id = 2", "id = 4");
        assert_eq!(with_members(TEXT, &membership_of(&other)), other);
    }

    fn stored(text: &str, membership: &Membership) -> Formation {
        Formation::parse_from(&Source::new("stored", with_members(text, membership)), Origin::Stored).unwrap()
    }

    #[test]
    fn a_formation_without_sites_still_loads() {
        let mut membership = membership_of(TEXT);
        membership.members.pop_last();
        let survivor = &mut membership.members.first_entry().unwrap().into_mut().profile;
        survivor.name = "tiebreak".into();
        survivor.role = Role::Arbitrator;
        assert!(stored(TEXT, &membership).tickets.values().all(|terms| terms.order.is_empty()));
    }

    #[test]
    fn a_followers_order_still_loads_when_a_new_id_changes_that_of_its_leader() {
        let members = &TEXT[..TEXT.find("order =").unwrap()];
        let text =
            format!("{members}[ticket.db]\n[ticket.app]\nwith = \"db\"\norder = [\"paris\", \"lyon\"]\n");
        let formation = stored(&text, &membership_of(&members.replace("id = 1", "id = 4")));
        assert!(formation.tickets.values().all(|terms| terms.order[0].as_str() == "lyon"));
    }

    #[test]
    fn members_may_be_written_inline() {
        let inline = "formation = \"acme\"\nmember = [{ id = 1, name = \"paris\", role = \"site\", address = \"a\" }]\n";
        let text = with_members(inline, &membership_of(TEXT));
        assert_eq!(profiles(&formation(&text)), profiles(&formation(TEXT)));
    }
}
