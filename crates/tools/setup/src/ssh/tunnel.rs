//! Reaches a member's port through ssh. TLS still runs end to end, so the login needs no rights and gives
//! none.

use std::io;

use sitegate_config::Address;
use sitegate_host::message::headline;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::process::Command;

use super::args::SshArgs;
use super::login::{PROGRAM, after_mark, quoted_refusal};

/// The line that `sitegate on-host connect` prints before the member's first byte.
pub const CONNECTED: &str = "sitegate-connected\n";
/// A limit above anything that a login script prints.
const PRELUDE_BYTES_MAX: u64 = 64 * 1024;

/// Connects to `address` from its own host. That also works where sshd forwards no ports.
pub async fn connect(
    args: &SshArgs,
    address: &Address,
) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<>> {
    let destination = address.host.to_string();
    let (command, messages) = args.login(&destination).command(&format!("exec {PROGRAM} on-host connect"))?;
    let mut child = Command::from(command).kill_on_drop(true).spawn()?;
    let mut input = child.stdin.take().expect("it is piped");
    let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
    // If ssh has ended already, its messages have the cause.
    let _ = input.write_all(format!("{address}\n").as_bytes()).await;
    let mut prelude = Vec::new();
    let mut limited = (&mut output).take(PRELUDE_BYTES_MAX);
    while !prelude.ends_with(CONNECTED.as_bytes()) {
        if limited.read_until(b'\n', &mut prelude).await? == 0 {
            drop((input, output));
            child.wait().await?;
            let prelude = String::from_utf8_lossy(&prelude);
            let messages = messages.read();
            return Err(io::Error::other(match after_mark(&prelude) {
                Some(_) => headline(&messages).to_owned(),
                None => quoted_refusal(&messages, &prelude).replace('\n', " "),
            }));
        }
    }
    args.remember(&destination);
    // ssh ends when its input is closed.
    tokio::spawn(async move { child.wait().await });
    Ok(tokio::io::join(output, input))
}
