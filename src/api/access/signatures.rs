//! The signature algorithms of JSON Web Tokens, on ring, which TLS needs anyway.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{ErrorKind, Result};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind};
use ring::signature::{
    self as algorithms, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
    VerificationAlgorithm,
};

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: verifier,
    key_utils: KeyUtils::new_unimplemented(),
};

/// Makes ring the provider of this process.
pub(super) fn install_provider() {
    // An error means that a provider is already installed.
    let _ = PROVIDER.install_default();
}

enum PublicKey {
    Rsa(&'static RsaParameters, RsaPublicKeyComponents<Vec<u8>>),
    Curve(UnparsedPublicKey<Vec<u8>>),
}

struct Verifier(Algorithm, PublicKey);

/// Accepts only public-key algorithms: with HMAC, anyone who has the key set could sign.
fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    let rsa = |parameters| match key.kind() {
        DecodingKeyKind::RsaModulusExponent { n, e } => {
            // Some issuers encode the modulus as a signed number.
            let n = n.strip_prefix(&[0]).unwrap_or(n).to_vec();
            Ok(PublicKey::Rsa(
                parameters,
                RsaPublicKeyComponents { n, e: e.clone() },
            ))
        }
        _ => Err(ErrorKind::InvalidKeyFormat.into()),
    };
    let curve = |parameters: &'static dyn VerificationAlgorithm| {
        key.try_get_as_bytes()
            .map(|bytes| PublicKey::Curve(UnparsedPublicKey::new(parameters, bytes.to_vec())))
    };
    let key = match algorithm {
        Algorithm::RS256 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA256),
        Algorithm::RS384 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA384),
        Algorithm::RS512 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA512),
        Algorithm::PS256 => rsa(&algorithms::RSA_PSS_2048_8192_SHA256),
        Algorithm::PS384 => rsa(&algorithms::RSA_PSS_2048_8192_SHA384),
        Algorithm::PS512 => rsa(&algorithms::RSA_PSS_2048_8192_SHA512),
        Algorithm::ES256 => curve(&algorithms::ECDSA_P256_SHA256_FIXED),
        Algorithm::ES384 => curve(&algorithms::ECDSA_P384_SHA384_FIXED),
        Algorithm::EdDSA => curve(&algorithms::ED25519),
        _ => Err(ErrorKind::InvalidAlgorithm.into()),
    };
    Ok(Box::new(Verifier(*algorithm, key?)))
}

impl signature::Verifier<Vec<u8>> for Verifier {
    fn verify(
        &self,
        message: &[u8],
        signature: &Vec<u8>,
    ) -> std::result::Result<(), signature::Error> {
        let verification = match &self.1 {
            PublicKey::Rsa(parameters, key) => key.verify(parameters, message, signature),
            PublicKey::Curve(key) => key.verify(message, signature),
        };
        verification.map_err(|_| signature::Error::new())
    }
}

impl JwtVerifier for Verifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}
