//! Signed queries and updates on one TCP connection to a zone's primary server.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use domain::base::iana::{Class, Opcode, Rcode, Rtype};
use domain::base::message_builder::{AdditionalBuilder, PushError};
use domain::base::{Message, MessageBuilder, Name, ToName, UnknownRecordData};
use domain::dep::octseq::array::Array;
use domain::rdata::tsig::Time48;
use domain::tsig::{ClientTransaction, Key, ValidationError};
use sitegate_backend::drivers::dns::Dns;
use sitegate_host::clock::unix_ms;

use super::error::DnsError;
use super::key;

/// How long to wait for one of a server's several addresses before trying the next.
const CONNECT_WITHIN: Duration = Duration::from_secs(1);

/// An absolute domain name.
pub(super) type DomainName = Name<Array<255>>;
/// A buffer that fits an update with the most addresses and the longest name.
type Buffer = Array<8192>;
/// A record as the library takes it: name, class, TTL and data.
type Parts<'a> = (&'a DomainName, Class, u32, UnknownRecordData<&'a [u8]>);

/// A record, or a prerequisite or deletion in the form of one (RFC 2136, 2.4 and 2.5).
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) name: DomainName,
    pub(super) class: Class,
    pub(super) rtype: Rtype,
    pub(super) ttl: u32,
    /// The record's data in wire format.
    pub(super) data: Vec<u8>,
}

impl Record {
    fn parts(&self) -> Result<Parts<'_>, DnsError> {
        let data = UnknownRecordData::from_octets(self.rtype, self.data.as_slice());
        Ok((&self.name, self.class, self.ttl, data.map_err(|_| DnsError::TooLong)?))
    }
}

impl From<PushError> for DnsError {
    fn from(_: PushError) -> Self {
        Self::TooLong
    }
}

/// A connection. Its methods block, without a limit of their own.
pub(super) struct Server {
    address: String,
    stream: TcpStream,
    key: Key,
    last_id: u16,
}

impl Server {
    pub(super) fn connect(settings: &Dns) -> Result<Self, DnsError> {
        let key = key::read(&settings.key_file)?;
        let address = settings.server.clone();
        let stream =
            connect(&address).map_err(|source| DnsError::Connection { server: address.clone(), source })?;
        Ok(Self { address, stream, key, last_id: 0 })
    }

    /// The records of this name and type, or `None` if the server is not authoritative for the name.
    pub(super) fn query(&mut self, name: &DomainName, rtype: Rtype) -> Result<Option<Vec<Record>>, DnsError> {
        let mut message = builder(Opcode::QUERY)?.question();
        message.push((name, rtype))?;
        let reply = self.exchange(message.additional())?;
        match reply.header().rcode() {
            Rcode::NOERROR | Rcode::NXDOMAIN if reply.header().aa() => {}
            Rcode::NOERROR | Rcode::NXDOMAIN | Rcode::REFUSED => return Ok(None),
            rcode => return Err(DnsError::Failed(rcode.to_string())),
        }
        let mut records = Vec::new();
        for record in reply.answer().map_err(|_| DnsError::InvalidReply)?.limit_to::<UnknownRecordData<_>>() {
            let record = record.map_err(|_| DnsError::InvalidReply)?;
            // An answer may also hold a CNAME and the records of its target.
            if record.rtype() == rtype && record.owner().name_eq(name) {
                let ttl = record.ttl().as_secs();
                let data = record.data().data().to_vec();
                records.push(Record { name: name.clone(), class: Class::IN, rtype, ttl, data });
            }
        }
        Ok(Some(records))
    }

    /// Sends an update, which the server applies only if all prerequisites hold, and returns its response
    /// code.
    pub(super) fn update(
        &mut self,
        zone: &DomainName,
        prerequisites: &[Record],
        changes: &[Record],
    ) -> Result<Rcode, DnsError> {
        // An update has the sections of a query under other names (RFC 2136, 2).
        let mut message = builder(Opcode::UPDATE)?.question();
        message.push((zone, Rtype::SOA))?;
        let mut message = message.answer();
        for record in prerequisites {
            message.push(record.parts()?)?;
        }
        let mut message = message.authority();
        for record in changes {
            message.push(record.parts()?)?;
        }
        Ok(self.exchange(message.additional())?.header().rcode())
    }

    fn exchange(&mut self, mut message: AdditionalBuilder<Buffer>) -> Result<Message<Buffer>, DnsError> {
        // The id needs no randomness: the signature of the reply covers that of the request.
        self.last_id = self.last_id.wrapping_add(1);
        message.header_mut().set_id(self.last_id);
        let now = || Time48::from_u64(unix_ms() / 1000);
        let transaction = ClientTransaction::request(&self.key, &mut message, now())?;
        let bytes = send(&mut self.stream, message.as_slice())
            .map_err(|source| DnsError::Connection { server: self.address.clone(), source })?;
        let reply =
            Buffer::try_from(bytes.as_slice()).ok().and_then(|bytes| Message::from_octets(bytes).ok());
        let mut reply = reply.ok_or(DnsError::InvalidReply)?;
        transaction.answer(&mut reply, now()).map_err(|error| match error {
            ValidationError::ServerBadKey => DnsError::UnknownKey,
            ValidationError::ServerBadSig => DnsError::WrongSecret,
            ValidationError::ServerBadTime { .. } | ValidationError::BadTime => DnsError::Clock,
            ValidationError::FormErr => DnsError::InvalidReply,
            _ => DnsError::Unsigned,
        })?;
        Ok(reply)
    }
}

fn builder(opcode: Opcode) -> Result<MessageBuilder<Buffer>, DnsError> {
    let mut message = MessageBuilder::from_target(Buffer::new()).map_err(|_| DnsError::TooLong)?;
    message.header_mut().set_opcode(opcode);
    Ok(message)
}

fn connect(server: &str) -> io::Result<TcpStream> {
    let mut addresses: Vec<_> = server.to_socket_addrs()?.collect();
    let last = addresses.pop().ok_or(io::ErrorKind::NotFound)?;
    let earlier =
        addresses.iter().find_map(|address| TcpStream::connect_timeout(address, CONNECT_WITHIN).ok());
    earlier.map_or_else(|| TcpStream::connect(last), Ok)
}

/// Sends a message and reads the reply. Each follows its length (RFC 1035, 4.2.2).
fn send(stream: &mut TcpStream, message: &[u8]) -> io::Result<Vec<u8>> {
    let mut length = u16::try_from(message.len()).map_err(io::Error::other)?.to_be_bytes();
    stream.write_all(&[&length[..], message].concat())?;
    stream.read_exact(&mut length)?;
    let mut reply = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut reply)?;
    Ok(reply)
}
