//! Accepts and opens the connections of a node with certificates.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use stator_machine::MachineFuture;
use stator_machine::net::TcpStream;
use stator_machine::socket::{Dialer, Handshake, Socket};
use stator_tls::{Accepted, Presented, Remote, Role};

use super::guard::Guard;
use super::{Problem, Security};
use crate::context::Identity;

/// The first byte of a TLS connection. No other protocol of a node starts with it.
const HANDSHAKE: u8 = 0x16;

/// How a caller is connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transport {
    Plain,
    /// Without TLS, on an `--http-listen` that only this machine can reach. A proxy adds the TLS.
    Proxied,
    /// With TLS, and with the identity in the caller's certificate if it has one.
    Tls(Option<Identity>),
    /// With TLS, and with a certificate that is refused. The text completes "The certificate ...".
    Refused(String),
}

/// Where a request comes from.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    pub address: IpAddr,
    pub transport: &'a Transport,
    /// The operation as the caller names it, such as a path of gRPC. It may be any text.
    pub target: &'a str,
}

impl<'a> Origin<'a> {
    pub const fn new(address: IpAddr, transport: &'a Transport) -> Self {
        Self { address, transport, target: "" }
    }

    pub const fn calling(self, target: &'a str) -> Self {
        Self { target, ..self }
    }

    /// The identity in the caller's certificate, if it has a valid one.
    pub const fn certified(self) -> Option<&'a Identity> {
        match self.transport {
            Transport::Tls(identity) => identity.as_ref(),
            _ => None,
        }
    }
}

impl Security {
    /// Performs the handshake if the caller begins with one. Callers that will be refused get a
    /// socket too, so that the node can send them the error.
    ///
    /// # Errors
    /// The connection broke, or the handshake failed.
    pub async fn accept(
        self: &Arc<Self>,
        stream: TcpStream,
        may_be_proxied: bool,
    ) -> io::Result<(Socket, Transport)> {
        let mut first = [0];
        stream.peek(&mut first).await?;
        if first[0] == HANDSHAKE {
            let Accepted { socket, presented, .. } = self.tls().accept(stream).await?;
            return Ok(self.identified(socket, presented));
        }
        if may_be_proxied {
            return Ok((stream.into(), Transport::Proxied));
        }
        if self.is_required() {
            return Ok((stream.into(), Transport::Plain));
        }
        let counted = self.plain.clone();
        let is_allowed = move |security: &Self| {
            let _counted = &counted;
            !security.is_required()
        };
        Ok((Guard::socket(stream.into(), self, is_allowed), Transport::Plain))
    }

    /// Verifies the other side's certificate, and ends the connection once it is no longer valid.
    fn identified(self: &Arc<Self>, socket: Socket, presented: Presented) -> (Socket, Transport) {
        let transport = self.identify(&presented);
        if !matches!(transport, Transport::Tls(Some(_))) {
            return (socket, transport);
        }
        let first = transport.clone();
        let is_allowed = move |security: &Self| security.identify(&presented) == first;
        (Guard::socket(socket, self, is_allowed), transport)
    }

    fn identify(&self, presented: &Presented) -> Transport {
        Transport::Tls(match self.tls().identify(presented) {
            Remote::Unnamed => None,
            Remote::Own(_, certificate) | Remote::Region(_, certificate)
                if self.is_revoked(&certificate.serial) =>
            {
                return Transport::Refused("is revoked".to_owned());
            }
            Remote::Own(role, certificate) => {
                let name = format!("{}#{}", certificate.name, certificate.serial).into();
                Some(match role {
                    Role::Node => Identity::Node(name),
                    Role::Admin => Identity::Administrator(name),
                })
            }
            Remote::Region(name, _) => Some(Identity::Region(name.into())),
            Remote::Refused(why) => return Transport::Refused(why),
        })
    }

    /// The dialer for the other nodes of this cluster, or for those of another `region`.
    pub fn dialer(this: Option<&Arc<Self>>, region: Option<&str>) -> Dialer {
        let Some(security) = this.cloned() else { return Dialer::default().between_nodes() };
        Dialer::new(ToNodes { security, region: region.map(str::to_owned), is_forced: false })
            .between_nodes()
    }

    /// A dialer for the other nodes that uses TLS before the switch, to try it.
    pub fn tls_dialer(self: &Arc<Self>) -> Dialer {
        Dialer::new(ToNodes { security: self.clone(), region: None, is_forced: true })
            .between_nodes()
    }

    /// Regions switch one after another. So TLS to a region begins once its authority is known.
    fn dials_tls(&self, region: Option<&str>) -> bool {
        self.dials_tls.load(Ordering::Acquire)
            || region.is_some_and(|name| self.tls().regions().any(|known| known == name))
    }
}

/// The handshake with the nodes of one cluster.
#[derive(Clone)]
struct ToNodes {
    security: Arc<Security>,
    region: Option<String>,
    is_forced: bool,
}

impl Handshake for ToNodes {
    fn perform(&self, host: &str, stream: TcpStream) -> MachineFuture<io::Result<Socket>> {
        let (Self { security, region, is_forced }, host) = (self.clone(), host.to_owned());
        Box::pin(async move {
            if !is_forced && !security.dials_tls(region.as_deref()) {
                let is_allowed = move |security: &Security| !security.dials_tls(region.as_deref());
                return Ok(Guard::socket(stream.into(), &security, is_allowed));
            }
            let connected = security.tls().connect(region.as_deref(), stream).await;
            let connected = connected.and_then(|Accepted { socket, presented, .. }| match security
                .identified(socket, presented)
            {
                (_, Transport::Refused(why)) => {
                    let why = format!("the server's certificate {why}");
                    Err(io::Error::new(io::ErrorKind::InvalidData, why))
                }
                (socket, _) => Ok(socket),
            });
            // A connection that breaks is no problem of certificates.
            if let Err(error) = &connected
                && error.kind() == io::ErrorKind::InvalidData
            {
                let problem = format!("cannot connect to a node on {host}: {error}");
                security.set_problem(Problem::Handshake, Some(problem));
            }
            connected
        })
    }
}
