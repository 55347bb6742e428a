//! A streamed response: lines of JSON, each sent at once.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::HeaderMap;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use hyper::body::Frame;
use serde::Serialize;
use sitegate_api::{KEEP_ALIVE_HEADER, Progress};
use tokio::sync::mpsc;

/// How often an empty line is sent.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(2);
/// How many lines may be queued for the reader.
const LINES_WAITING_MAX: usize = 16;

/// The writing end.
#[derive(Clone, Debug)]
pub(super) struct Lines {
    sender: mpsc::Sender<io::Result<Bytes>>,
    /// Whether the first line of a command has been written.
    is_accepted: Arc<AtomicBool>,
}

impl Lines {
    /// Writes `value` as a line. False once the client has disconnected.
    pub(super) async fn write<T: Serialize>(&self, value: &T) -> bool {
        let mut line =
            serde_json::to_vec(value).expect("what the API says has nothing that JSON cannot hold");
        line.push(b'\n');
        self.write_bytes(line).await
    }

    /// Writes the first line of an accepted command, unless that has been done, and its `notes`. False once the
    /// client has disconnected.
    pub(super) async fn accept(&self, request: u64, notes: &[Progress]) -> bool {
        let is_repeated = self.is_accepted.swap(true, Ordering::Relaxed);
        let mut is_read = is_repeated || self.write(&Progress::Accepted { request }).await;
        for note in notes {
            is_read = self.write(note).await;
        }
        is_read
    }

    /// Writes a line that ends with its line feed. False once the client has disconnected.
    pub(super) async fn write_bytes(&self, line: Vec<u8>) -> bool {
        self.sender.send(Ok(line.into())).await.is_ok()
    }

    /// Breaks the response off, so that the client does not take it for complete.
    pub(super) async fn abort(self) {
        let _ = self.sender.send(Err(io::ErrorKind::UnexpectedEof.into())).await;
    }

    /// If the request has [`KEEP_ALIVE_HEADER`], writes an empty line now and at intervals until the response
    /// ends.
    pub(super) fn keep_alive_if_asked(&self, headers: &HeaderMap) {
        if !headers.contains_key(KEEP_ALIVE_HEADER) {
            return;
        }
        let weak = self.sender.downgrade();
        tokio::spawn(async move {
            while let Some(lines) = weak.upgrade() {
                // A full queue has lines for the client anyway.
                let _ = lines.try_send(Ok(Bytes::from_static(b"\n")));
                drop(lines);
                tokio::time::sleep(KEEP_ALIVE_EVERY).await;
            }
        });
    }

    /// Writes a serialized line from a thread that may block. False once the client has disconnected.
    pub(super) fn write_blocking(&self, mut line: String) -> bool {
        line.push('\n');
        self.sender.blocking_send(Ok(line.into())).is_ok()
    }

    /// Waits until the client has disconnected.
    pub(super) async fn closed(&self) {
        self.sender.closed().await;
    }
}

/// The reading end, as hyper wants it. Dropping it closes the writing end.
struct LinesBody(mpsc::Receiver<io::Result<Bytes>>);

impl hyper::body::Body for LinesBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        self.0.poll_recv(context).map(|line| line.map(|line| line.map(Frame::data)))
    }
}

/// A response that ends when the last of the [`Lines`] is dropped.
pub(super) fn lines() -> (Lines, Response) {
    let (lines, body) = mpsc::channel(LINES_WAITING_MAX);
    let headers = [(CONTENT_TYPE, "application/x-ndjson"), (CACHE_CONTROL, "no-store")];
    (
        Lines { sender: lines, is_accepted: Arc::default() },
        (headers, Body::new(LinesBody(body))).into_response(),
    )
}
