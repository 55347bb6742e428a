//! Passes the reason for refusing a client's certificate to the log. The client gets only an alert, and
//! rustls returns only the alert's name.

use std::cell::RefCell;

use super::trust::CertificateRefusal;

tokio::task_local! {
    /// The refusal in the current task's handshake.
    static REFUSED: RefCell<Option<CertificateRefusal>>;
}

/// Runs a handshake. Returns its result, and why the client's certificate was refused if it was.
pub async fn with_refusal<T>(handshake: impl Future<Output = T>) -> (T, Option<CertificateRefusal>) {
    REFUSED
        .scope(RefCell::default(), async {
            let result = handshake.await;
            (result, REFUSED.with(RefCell::take))
        })
        .await
}

/// Records why the certificate of this task's client is refused.
pub(super) fn note(refusal: CertificateRefusal) {
    // Outside `with_refusal`, the reason is not needed.
    let _ = REFUSED.try_with(|refused| refused.replace(Some(refusal)));
}
