//! Points a name at this site, unless a later holder has set it.
//!
//! A TXT record beside the name holds the token of the last update. RFC 2136 can only require that a record
//! is *equal* to a value. So a site reads the record, gives up if its token is greater, and otherwise makes
//! what it has read the prerequisite of its update. Tokens only grow, so an update that arrives after a later
//! holder's finds another record, and the server refuses it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use domain::base::iana::{Class, Rcode, Rtype};
use serde::{Deserialize, Serialize};
use sitegate_backend::drivers::dns::{Dns, TOKEN_LABEL};

use super::error::DnsError;
use super::server::{DomainName, Record, Server};

/// How often an update is sent. Only the late update of an earlier holder can come between a read and an
/// update, and only once.
const ATTEMPTS_MAX: usize = 4;
const ADDRESS_TYPES: [Rtype; 2] = [Rtype::A, Rtype::AAAA];

/// The content of the TXT record, which identifies the lease that last set the name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) ticket: String,
    pub(super) token: u64,
}

impl Claim {
    /// The claim as the data of a TXT record: one string after its length.
    fn to_data(&self) -> Result<Vec<u8>, DnsError> {
        let text = format!("ticket={} token={}", self.ticket, self.token);
        Ok([&[u8::try_from(text.len()).map_err(|_| DnsError::TooLong)?][..], text.as_bytes()].concat())
    }

    fn from_data(data: &[u8]) -> Option<Self> {
        let text = str::from_utf8(data.get(1..)?).ok()?;
        let (ticket, token) = text.strip_prefix("ticket=")?.split_once(" token=")?;
        Some(Self { ticket: ticket.to_owned(), token: token.parse().ok()? })
    }
}

/// Makes the name's addresses those of `settings`, and returns whether that took an update.
pub(super) fn point(server: &mut Server, settings: &Dns, claim: &Claim) -> Result<bool, DnsError> {
    let names = Names::find(server, settings)?;
    let wanted = names.records(settings, claim)?;
    let mut changes = vec![names.about(Rtype::TXT, Class::ANY)];
    changes.extend(ADDRESS_TYPES.map(|rtype| names.about(rtype, Class::ANY)));
    changes.extend_from_slice(&wanted);
    let mut has_updated = false;
    let mut failure = DnsError::NoEffect;
    for _ in 0..ATTEMPTS_MAX {
        let mut prerequisites = names.claims(server, claim)?;
        let mut present = prerequisites.clone();
        for rtype in ADDRESS_TYPES {
            present.extend(server.query(&names.name, rtype)?.ok_or(DnsError::NotAuthoritative)?);
        }
        if contents(&present) == contents(&wanted) {
            return Ok(has_updated);
        }
        prerequisites.iter_mut().for_each(|record| record.ttl = 0);
        if prerequisites.is_empty() {
            prerequisites.push(names.about(Rtype::TXT, Class::NONE));
        }
        // A server silently ignores addresses for a name that is a CNAME (RFC 2136, 3.4.2.2).
        prerequisites.push(names.about(Rtype::CNAME, Class::NONE));
        match server.update(&names.zone, &prerequisites, &changes)? {
            Rcode::NOERROR => (has_updated, failure) = (true, DnsError::NoEffect),
            Rcode::NXRRSET | Rcode::YXRRSET => failure = DnsError::Occupied(names.token.to_string()),
            rcode => return Err(names.refusal(rcode)),
        }
    }
    Err(failure)
}

/// Finds out whether the server knows the key and takes updates of the zone, with an update that changes
/// nothing.
pub(super) fn probe(server: &mut Server, settings: &Dns) -> Result<(), DnsError> {
    let names = Names::find(server, settings)?;
    // Deletions of records that no site writes, so that the server applies its policy for each type.
    let absent = [(Rtype::A, vec![0; 4]), (Rtype::AAAA, vec![0; 16]), (Rtype::TXT, b"\x05probe".to_vec())];
    let changes = absent.map(|(rtype, data)| Record { data, ..names.about(rtype, Class::NONE) });
    match server.update(&names.zone, &[names.about(Rtype::CNAME, Class::NONE)], &changes)? {
        Rcode::NOERROR => Ok(()),
        Rcode::YXRRSET => Err(DnsError::Occupied(names.token.to_string())),
        rcode => Err(names.refusal(rcode)),
    }
}

fn contents(records: &[Record]) -> BTreeSet<(Rtype, u32, &[u8])> {
    records.iter().map(|record| (record.rtype, record.ttl, record.data.as_slice())).collect()
}

/// The names that an update touches.
struct Names {
    /// The name that clients resolve.
    name: DomainName,
    /// The owner of the TXT record.
    token: DomainName,
    zone: DomainName,
}

impl Names {
    /// Finds the zone: the nearest name with an SOA record, from the name itself upwards.
    fn find(server: &mut Server, settings: &Dns) -> Result<Self, DnsError> {
        let parse = |text: &str| text.parse::<DomainName>().map_err(|_| DnsError::TooLong);
        let name = parse(&settings.name)?;
        let token = parse(&format!("{TOKEN_LABEL}.{}", settings.name))?;
        let parents =
            std::iter::successors(Some(settings.name.as_str()), |name| Some(name.split_once('.')?.1));
        for parent in parents {
            let zone = parse(parent)?;
            if !server.query(&zone, Rtype::SOA)?.ok_or(DnsError::NotAuthoritative)?.is_empty() {
                return Ok(Self { name, token, zone });
            }
        }
        Err(DnsError::NotAuthoritative)
    }

    /// Sitegate's TXT records, unless one of them forbids `own` to update the name. Other TXT records may
    /// come from a wildcard.
    fn claims(&self, server: &mut Server, own: &Claim) -> Result<Vec<Record>, DnsError> {
        let mut records = server.query(&self.token, Rtype::TXT)?.ok_or(DnsError::NotAuthoritative)?;
        records.retain(|record| Claim::from_data(&record.data).is_some());
        for Claim { ticket, token } in records.iter().filter_map(|record| Claim::from_data(&record.data)) {
            let record = self.token.to_string();
            if ticket != own.ticket {
                return Err(DnsError::OtherTicket { ticket, record });
            }
            if token > own.token {
                return Err(DnsError::Superseded { token, record });
            }
        }
        Ok(records)
    }

    /// The records that this site wants.
    fn records(&self, settings: &Dns, claim: &Claim) -> Result<Vec<Record>, DnsError> {
        let addresses = settings.addresses.iter().map(|address| match address {
            IpAddr::V4(address) => (Rtype::A, address.octets().to_vec()),
            IpAddr::V6(address) => (Rtype::AAAA, address.octets().to_vec()),
        });
        let record = |(rtype, data)| Record { ttl: settings.ttl, data, ..self.about(rtype, Class::IN) };
        Ok(addresses.chain([(Rtype::TXT, claim.to_data()?)]).map(record).collect())
    }

    /// A record without data. With class ANY it deletes all records of the type; as a prerequisite with NONE,
    /// there must be none.
    fn about(&self, rtype: Rtype, class: Class) -> Record {
        let name = if rtype == Rtype::TXT { &self.token } else { &self.name };
        Record { name: name.clone(), class, rtype, ttl: 0, data: Vec::new() }
    }

    fn refusal(&self, rcode: Rcode) -> DnsError {
        match rcode {
            Rcode::REFUSED => DnsError::Refused(self.token.to_string()),
            Rcode::NOTAUTH | Rcode::NOTZONE => DnsError::NotAuthoritative,
            rcode => DnsError::Failed(rcode.to_string()),
        }
    }
}
