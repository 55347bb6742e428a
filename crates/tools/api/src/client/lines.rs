//! A streamed reply: one JSON document per line.

use std::marker::PhantomData;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::error::{BoxError, Error};

/// How long a member that sends keep-alive lines may be silent: five of those lines.
const SILENT_MAX: Duration = Duration::from_secs(10);

/// The lines of a streamed reply, each a `T`. The methods return `None` at the end of the reply, and are safe
/// to cancel.
#[derive(Debug)]
pub struct Lines<T> {
    member: String,
    body: Incoming,
    line_bytes_max: usize,
    buffer: Vec<u8>,
    /// How many bytes at the start of `buffer` are known to have no line feed.
    searched: usize,
    /// When the connection counts as dead. Only set once the member has shown that it sends keep-alive lines.
    silent_at: Option<Instant>,
    item: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Lines<T> {
    pub(super) const fn new(member: String, body: Incoming, line_bytes_max: usize) -> Self {
        Self {
            member,
            body,
            line_bytes_max,
            buffer: Vec::new(),
            searched: 0,
            silent_at: None,
            item: PhantomData,
        }
    }

    /// The next line.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        self.next_bytes().await?.map(|line| self.decode(&line)).transpose()
    }

    /// The next line, and its JSON with the fields that this release does not know.
    pub async fn next_with_json(&mut self) -> Result<Option<(T, Value)>, Error> {
        self.next_bytes().await?.map(|line| Ok((self.decode(&line)?, self.decode(&line)?))).transpose()
    }

    /// The next line as the member sent it, with its line feed.
    pub async fn next_bytes(&mut self) -> Result<Option<Vec<u8>>, Error> {
        loop {
            let Some(end) = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n') else {
                self.searched = self.buffer.len();
                if !self.receive().await? {
                    return Ok(None);
                }
                continue;
            };
            let line: Vec<u8> = self.buffer.drain(..=self.searched + end).collect();
            self.searched = 0;
            if !line.trim_ascii().is_empty() {
                return Ok(Some(line));
            }
            self.silent_at = Some(Instant::now() + SILENT_MAX);
        }
    }

    /// Appends more of the body to the unfinished line in the buffer. Returns false at the end of the body.
    async fn receive(&mut self) -> Result<bool, Error> {
        if self.buffer.len() > self.line_bytes_max {
            return Err(self.incomplete(format!("a line is longer than {} bytes", self.line_bytes_max)));
        }
        let frame = match self.silent_at {
            Some(at) => timeout_at(at, self.body.frame()).await,
            None => Ok(self.body.frame().await),
        };
        self.silent_at = self.silent_at.map(|_| Instant::now() + SILENT_MAX);
        let frame = frame.map_err(|_| Error::Timeout { member: self.member.clone(), after: SILENT_MAX })?;
        let Some(frame) = frame.transpose().map_err(|error| self.incomplete(error))? else {
            return Ok(false);
        };
        if let Some(data) = frame.data_ref() {
            self.buffer.extend_from_slice(data);
        }
        Ok(true)
    }

    fn decode<U: DeserializeOwned>(&self, line: &[u8]) -> Result<U, Error> {
        serde_json::from_slice(line).map_err(|source| Error::Decode { member: self.member.clone(), source })
    }

    fn incomplete(&self, source: impl Into<BoxError>) -> Error {
        Error::Incomplete { member: self.member.clone(), source: source.into() }
    }
}
