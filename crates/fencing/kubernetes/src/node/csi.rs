//! The gRPC calls that kubelet makes for an inline volume, and CSI's Identity service, on one socket in its
//! plugin directory.
//!
//! The messages have only the fields that are used. Their numbers are from the CSI specification 1.x, and
//! from kubelet's `pluginregistration/v1`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::routing::{MethodRouter, post};
use prost::Message;
use sitegate_backend::BoxFuture;
use sitegate_backend::cluster::host_name;
use sitegate_backend::drivers::kubernetes::CSI_DRIVER;
use sitegate_host::modes::{self, PRIVATE_FILE};
use tonic::Status;
use tonic::server::{Grpc, UnaryService};
use tonic_prost::ProstCodec;
use tracing::{error, info, warn};

use super::publish::{Publisher, VolumeRequest};
use super::settings::Settings;
use crate::program::{Fatal, termination};

/// The plugin's socket. Kubelet's plugin watcher sends the percent-encoded path as the `:authority` of
/// HTTP/2, which is valid only before an `@`.
const SOCKET: &str = "plugins_registry/ticket@sitegate.sock";
const SWEEP_EVERY: Duration = Duration::from_secs(2);

#[derive(Message)]
struct PluginInfo {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, repeated, tag = "4")]
    supported_versions: Vec<String>,
}

#[derive(Message)]
struct RegistrationStatus {
    #[prost(bool, tag = "1")]
    plugin_registered: bool,
    #[prost(string, tag = "2")]
    error: String,
}

#[derive(Message)]
struct Identity {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    vendor_version: String,
}

#[derive(Message)]
struct NodeInfo {
    #[prost(string, tag = "1")]
    node_id: String,
}

#[derive(Message)]
struct PublishRequest {
    #[prost(string, tag = "4")]
    target_path: String,
    #[prost(bool, tag = "6")]
    readonly: bool,
    #[prost(btree_map = "string, string", tag = "8")]
    volume_context: BTreeMap<String, String>,
}

#[derive(Message)]
struct UnpublishRequest {
    #[prost(string, tag = "2")]
    target_path: String,
}

/// Serves until SIGTERM. Kubelet registers the plugin when the socket appears, and forgets it when that is
/// deleted.
pub(super) async fn serve(settings: Settings, kubelet_dir: PathBuf) -> Result<(), Fatal> {
    let mut terminated = termination()?;
    let socket = kubelet_dir.join(SOCKET);
    let publisher = Arc::new(Publisher { settings, pods_dir: kubelet_dir.join("pods") });
    let serving = async {
        loop {
            // A plugin that was killed has left its socket.
            let _ = std::fs::remove_file(&socket);
            let listener = modes::listen(&socket, PRIVATE_FILE)
                .map_err(|error| format!("cannot listen on {}: {error}", socket.display()))?;
            tokio::select! {
                served = axum::serve(listener, routes(&publisher)) => return served.map_err(Fatal::from),
                () = deleted(&socket) => warn!("{} was deleted; registering again", socket.display()),
            }
        }
    };
    let sweep = async {
        loop {
            tokio::time::sleep(SWEEP_EVERY).await;
            if let Err(error) = publisher.sweep() {
                warn!("cannot forget the pods that are gone: {error}");
            }
        }
    };
    tokio::select! {
        served = serving => served?,
        () = sweep => {}
        _ = terminated.recv() => {}
    }
    Ok(std::fs::remove_file(socket)?)
}

async fn deleted(socket: &Path) {
    while socket.exists() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn routes(publisher: &Arc<Publisher>) -> Router {
    let plugin = async |()| {
        let supported_versions = vec!["1.0.0".to_owned()];
        Ok(PluginInfo { kind: "CSIPlugin".to_owned(), name: CSI_DRIVER.to_owned(), supported_versions })
    };
    let identity = async |()| {
        Ok(Identity { name: CSI_DRIVER.to_owned(), vendor_version: env!("CARGO_PKG_VERSION").to_owned() })
    };
    let registered = async |status: RegistrationStatus| {
        if status.plugin_registered {
            info!("kubelet has registered the ticket volume");
        } else {
            error!("kubelet has refused the ticket volume: {}", status.error);
        }
        Ok(())
    };
    let first = Arc::clone(publisher);
    let second = Arc::clone(publisher);
    let publish = move |request: PublishRequest| {
        let publisher = Arc::clone(&first);
        async move {
            let context_value = |key| request.volume_context.get(key).map_or("", String::as_str);
            let volume_request = VolumeRequest {
                ticket: context_value("ticket"),
                pod: context_value("csi.storage.k8s.io/pod.uid"),
                namespace: context_value("csi.storage.k8s.io/pod.namespace"),
                is_read_only: request.readonly,
                target: request.target_path.as_ref(),
            };
            publisher.publish(&volume_request).await
        }
    };
    let unpublish =
        move |request: UnpublishRequest| std::future::ready(second.unpublish(request.target_path.as_ref()));
    Router::new()
        .route("/pluginregistration.Registration/GetInfo", unary(plugin))
        .route("/pluginregistration.Registration/NotifyRegistrationStatus", unary(registered))
        .route("/csi.v1.Identity/GetPluginInfo", unary(identity))
        .route("/csi.v1.Identity/GetPluginCapabilities", unary(async |()| Ok(())))
        .route("/csi.v1.Identity/Probe", unary(async |()| Ok(())))
        .route("/csi.v1.Node/NodeGetInfo", unary(async |()| Ok(NodeInfo { node_id: host_name() })))
        .route("/csi.v1.Node/NodeGetCapabilities", unary(async |()| Ok(())))
        .route("/csi.v1.Node/NodePublishVolume", unary(publish))
        .route("/csi.v1.Node/NodeUnpublishVolume", unary(unpublish))
        .fallback(async || Status::unimplemented("the ticket volume is an inline volume").into_http::<Body>())
}

fn unary<Q, A, F>(answer: impl Fn(Q) -> F + Clone + Send + Sync + 'static) -> MethodRouter
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    F: Future<Output = Result<A, Status>> + Send + 'static,
{
    post(move |request: Request| async move {
        Grpc::new(ProstCodec::<A, Q>::default()).unary(Unary(answer), request).await.map(Body::new)
    })
}

struct Unary<H>(H);

impl<Q, A, F, H> UnaryService<Q> for Unary<H>
where
    H: Fn(Q) -> F,
    F: Future<Output = Result<A, Status>> + Send + 'static,
{
    type Response = A;
    type Future = BoxFuture<Result<tonic::Response<A>, Status>>;

    fn call(&mut self, request: tonic::Request<Q>) -> Self::Future {
        let answer = self.0(request.into_inner());
        Box::pin(async { answer.await.map(tonic::Response::new) })
    }
}
