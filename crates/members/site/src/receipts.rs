//! Tells new receipts from repeated ones. The fence daemon repeats a receipt for every order to fence, and such an order
//! crosses the receipt whenever both daemons notice the same deadline.

use std::collections::BTreeMap;

use sitegate_protocol::{Boot, TicketName, Token};

/// The last receipt of each ticket: its token, and when its fence ended.
#[derive(Debug, Default)]
pub(super) struct Receipts(BTreeMap<TicketName, (Token, Boot)>);

impl Receipts {
    pub(super) fn is_new(&mut self, ticket: &TicketName, token: Token, ended: Boot) -> bool {
        self.0.insert(ticket.clone(), (token, ended)) != Some((token, ended))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_fence_of_one_token_has_a_new_receipt_and_a_repetition_has_not() {
        let (db, mut receipts) = (TicketName::new("db").unwrap(), Receipts::default());
        let news = [(1, 5), (1, 5), (1, 6), (2, 6)]
            .map(|(token, ended)| receipts.is_new(&db, Token(token), Boot(ended)));
        assert_eq!(news, [true, false, true, true]);
    }
}
