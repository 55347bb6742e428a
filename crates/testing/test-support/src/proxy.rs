//! A TCP proxy in front of members, which fails as real ones do. It passes on whole TLS records.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;

use socket2::SockRef;

/// The longest TLS record that fits through a path which drops large packets.
const RECORD_BYTES_MAX: usize = 1400;

/// How the proxy behaves.
#[derive(Default)]
pub struct Faults {
    /// Connections so far.
    pub accepted: usize,
    /// Connections up to this number stay open, but carry nothing.
    pub stalled: usize,
    /// New connections are closed at once.
    pub refuses: bool,
    /// Everything waits, and is delivered later.
    pub is_paused: bool,
    /// A long record stalls a connection whose segments are larger than this.
    pub segment_bytes_max: Option<u32>,
}

/// Clones share their faults.
#[derive(Clone, Default)]
pub struct Proxy(Arc<(Mutex<Faults>, Condvar)>);

impl Proxy {
    /// Returns a port that leads to `port`.
    pub fn in_front_of(&self, port: u16) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let front = listener.local_addr().unwrap().port();
        let proxy = self.clone();
        thread::spawn(move || {
            listener.incoming().flatten().for_each(|client| drop(proxy.join(client, port)));
        });
        front
    }

    /// Changes the faults, or reads them.
    pub fn with<T>(&self, change: impl FnOnce(&mut Faults) -> T) -> T {
        let result = change(&mut self.0.0.lock().unwrap());
        self.0.1.notify_all();
        result
    }

    fn join(&self, client: TcpStream, port: u16) -> io::Result<()> {
        let (number, refuses) = self.with(|faults| {
            faults.accepted += 1;
            (faults.accepted, faults.refuses)
        });
        if refuses {
            return Ok(());
        }
        let server = TcpStream::connect(("127.0.0.1", port))?;
        let segment = SockRef::from(&client).tcp_mss()?;
        for (from, to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
            to.set_nodelay(true)?;
            let proxy = self.clone();
            thread::spawn(move || proxy.carry(from, to, number, segment));
        }
        Ok(())
    }

    fn carry(&self, mut from: TcpStream, mut to: TcpStream, number: usize, segment: u32) {
        let mut is_stalled = false;
        while let Ok(record) = read_record(&mut from) {
            let faults = self.0.1.wait_while(self.0.0.lock().unwrap(), |faults| faults.is_paused).unwrap();
            is_stalled |= number <= faults.stalled
                || (record.len() > RECORD_BYTES_MAX
                    && faults.segment_bytes_max.is_some_and(|most| segment > most));
            drop(faults);
            if !is_stalled && to.write_all(&record).is_err() {
                break;
            }
        }
        if !is_stalled {
            let _ = to.shutdown(Shutdown::Write);
        }
    }
}

fn read_record(from: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut record = vec![0; 5];
    from.read_exact(&mut record)?;
    record.resize(5 + usize::from(u16::from_be_bytes([record[3], record[4]])), 0);
    from.read_exact(&mut record[5..])?;
    Ok(record)
}
