//! Creates a cluster's authority, and issues the certificates of nodes and administrators.

use std::path::Path;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SerialNumber,
};

use crate::files::{AUTHORITY, read_key, read_pair};
use crate::secret::random_bytes;
use crate::{Error, Result, Role};

/// A certificate is valid from this long before it is issued, for machines whose clocks are behind.
const BACKDATED: Duration = Duration::from_secs(3600);

/// A certificate and its private key, in PEM.
#[non_exhaustive]
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

/// An authority, with its private key.
pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// Creates an authority that ends at `expires_ms`, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// The operating system has no random numbers.
    pub fn create(expires_ms: u64) -> Result<(Self, Issued)> {
        // The name tells the authorities of different clusters apart.
        let name = format!("Stator authority {:08x}", u32::from_be_bytes(random_bytes()?));
        let mut params = params(&name, &[], expires_ms)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(Error::new)?;
        let certificate = params.self_signed(&key).map_err(Error::new)?.pem();
        let issued = Issued { certificate, key: key.serialize_pem() };
        Ok((Self(Issuer::new(params, key)), issued))
    }

    /// Reads the authority in a folder.
    ///
    /// # Errors
    /// Its certificate or key is missing or invalid.
    pub fn load(dir: &Path) -> Result<Self> {
        let (certificate, key) = (AUTHORITY.certificate(dir), AUTHORITY.key(dir));
        let chain = read_pair(&certificate, &key)?.cert;
        let key = KeyPair::try_from(&read_key(&key)?).map_err(|it| Error::of_file(&key, it))?;
        let issuer = Issuer::from_ca_cert_der(&chain[0], key);
        issuer.map(Self).map_err(|error| Error::of_file(&certificate, error))
    }

    /// Issues a certificate. `hosts` are the names and IP addresses of a node.
    ///
    /// # Errors
    /// A host is invalid.
    pub fn issue(
        &self,
        role: Role,
        name: &str,
        hosts: &[String],
        expires_ms: u64,
    ) -> Result<Issued> {
        let mut params = params(name, hosts, expires_ms)?;
        params.distinguished_name.push(DnType::OrganizationalUnitName, role.unit());
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if role == Role::Node {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = KeyPair::generate().map_err(Error::new)?;
        let certificate = params.signed_by(&key, &self.0).map_err(Error::new)?.pem();
        Ok(Issued { certificate, key: key.serialize_pem() })
    }
}

fn params(name: &str, hosts: &[String], expires_ms: u64) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(hosts).map_err(Error::new)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(SerialNumber::from_slice(&random_bytes::<16>()?));
    let at = |ms| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(ms);
    params.not_before = at(stator_machine::wall_ms().min(expires_ms)) - BACKDATED;
    params.not_after = at(expires_ms);
    Ok(params)
}
