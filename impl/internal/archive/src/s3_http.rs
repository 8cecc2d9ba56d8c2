//! The HTTP client underneath `object_store`. It handles every request to S3 and to the service
//! that issues S3's credentials.
//!
//! The client makes up for four shortcomings of that library:
//!
//! * The body of an error response repeats parts of the request, such as the access key and the
//!   session token. The client passes on only the error code, because errors appear on status pages
//!   that need no authentication.
//! * A bucket with Object Lock refuses objects without a checksum. The client adds `Content-MD5`,
//!   which every store supports.
//! * The library cannot express a key with an empty part, such as `in//rows.csv`. In the layers
//!   above this client, [`EMPTY`] stands in for that part.
//! * The client trusts the certificate authorities in `AWS_CA_BUNDLE`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Collected, Limited};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderValue};
use hyper::{Method, Uri};
use md5::{Digest as _, Md5};
use object_store::aws::{AmazonS3, AwsAuthorizer, AwsCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use object_store::{Certificate, ClientOptions, CredentialProvider};
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};

/// Stands for an empty part of a key. Unicode reserves this character for use within a program.
const EMPTY: &str = "\u{FDD0}";
const EMPTY_IN_URL: &str = "%EF%B7%90";

/// The maximum number of bytes read from the body of an error response.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// The maximum length of an error code. The longest of S3's codes has 46 characters.
const CODE_LENGTH_MAX: usize = 64;

/// The maximum size of one page of a listing. A page has at most 1,000 keys of 1,024 bytes, which
/// may grow through XML escaping.
const LISTING_BYTES_MAX: usize = 16 << 20;

/// The bucket's credential provider. The reference is weak to avoid a cycle: a provider that
/// fetches credentials from a service holds a client of this connector.
type Credentials = Arc<OnceLock<Weak<dyn CredentialProvider<Credential = AwsCredential>>>>;

/// Creates the HTTP clients for one bucket.
#[derive(Clone, Debug, Default)]
pub(super) struct Connector {
    authorities: Vec<Certificate>,
    credentials: Credentials,
}

impl Connector {
    /// Returns a connector that trusts the certificate authorities in a PEM file, in addition to
    /// the machine's own.
    pub(super) fn trusting(bundle: &Path) -> Result<Self, String> {
        let unusable = |cause: String| format!("AWS_CA_BUNDLE {}: {cause}", bundle.display());
        let text =
            ringleader_system::files().read(bundle).map_err(|it| unusable(it.to_string()))?;
        let authorities =
            Certificate::from_pem_bundle(&text).map_err(|it| unusable(it.to_string()))?;
        if authorities.is_empty() {
            return Err(unusable("the file has no certificate in PEM format".to_owned()));
        }
        Ok(Self { authorities, ..Self::default() })
    }

    /// Makes this connector's clients use the credentials of `bucket` to re-sign the requests that
    /// they modify.
    pub(super) fn sign_as(&self, bucket: &AmazonS3) {
        let _ = self.credentials.set(Arc::downgrade(bucket.credentials()));
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let authorities = self.authorities.iter().cloned();
        let options = authorities.fold(options.clone(), ClientOptions::with_root_certificate);
        let inner = ReqwestConnector::default().connect(&options)?;
        Ok(HttpClient::new(Client { inner, credentials: Arc::clone(&self.credentials) }))
    }
}

#[derive(Debug)]
struct Client {
    inner: HttpClient,
    credentials: Credentials,
}

impl HttpService for Client {
    fn call<'client, 'call>(
        &'client self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        'client: 'call,
    {
        Box::pin(async move {
            let is_listing = request.uri().query().is_some_and(|it| it.contains("list-type=2"));
            let response = self.inner.execute(self.amended(request).await?).await?;
            let has_failed = !response.status().is_success();
            if !has_failed && !is_listing {
                return Ok(response);
            }
            let (mut head, body) = response.into_parts();
            let limit = if has_failed { ERROR_BYTES_MAX } else { LISTING_BYTES_MAX };
            let body = Limited::new(body, limit).collect().await.map(Collected::to_bytes);
            let body = if has_failed {
                only_code(&String::from_utf8_lossy(&body.unwrap_or_default()))
            } else {
                let body =
                    body.map_err(|it| HttpError::new_boxed(HttpErrorKind::Interrupted, it))?;
                with_filled_keys(&String::from_utf8_lossy(&body))
            };
            head.headers.remove(CONTENT_LENGTH);
            Ok(HttpResponse::from_parts(head, body.into()))
        })
    }
}

impl Client {
    /// Adds a checksum to an upload and restores the empty parts of a key. Signs the request again
    /// if it was changed.
    async fn amended(&self, mut request: HttpRequest) -> Result<HttpRequest, HttpError> {
        let failed = |cause| HttpError::new_boxed(HttpErrorKind::Unknown, cause);
        let (url, is_upload) = (request.uri().to_string(), request.method() == Method::PUT);
        let is_changed = is_upload || url.contains(EMPTY_IN_URL);
        let provider = self.credentials.get().and_then(Weak::upgrade).filter(|_| is_changed);
        let Some((region, provider)) = signed_region(&request).zip(provider) else {
            return Ok(request);
        };
        let url = url.replace(EMPTY_IN_URL, "").parse::<Uri>();
        *request.uri_mut() = url.map_err(|it| failed(it.into()))?;
        if is_upload {
            let body = request.body().clone().collect().await?.to_bytes();
            let checksum = HeaderValue::try_from(STANDARD.encode(Md5::digest(&body)));
            request.headers_mut().insert("content-md5", checksum.expect("base64 is ASCII"));
        }
        let credential = provider.get_credential().await.map_err(|it| failed(it.into()))?;
        let digest = signed_digest(&request);
        request.headers_mut().remove(AUTHORIZATION);
        request.headers_mut().remove("x-amz-security-token");
        AwsAuthorizer::new(&credential, "s3", &region)
            .with_sign_payload(digest.is_some())
            .try_authorize(&mut request, digest.as_deref())
            .map_err(|it| failed(it.into()))?;
        Ok(request)
    }
}

/// Returns the region in a request's signature. Returns `None` unless the signature is an ordinary
/// one for S3, because S3 Express signs with its own session credentials.
fn signed_region(request: &HttpRequest) -> Option<String> {
    let authorization = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
    let (_, region) = authorization.split_once("/s3/aws4_request")?.0.rsplit_once('/')?;
    (!request.headers().contains_key("x-amz-s3session-token")).then(|| region.to_owned())
}

/// Returns the SHA-256 of the body, if the request's signature covers the body.
fn signed_digest(request: &HttpRequest) -> Option<Vec<u8>> {
    let digits = request.headers().get("x-amz-content-sha256")?.as_bytes().chunks(2);
    digits.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok()).collect()
}

/// Reduces the body of an error response to its error code. The service's explanation goes only to
/// the debug log.
fn only_code(body: &str) -> String {
    let element = |name: &str| Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let is_code = |text: &&str| {
        text.len() <= CODE_LENGTH_MAX
            && text.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'.')
    };
    let Some(code) = element("Code").filter(is_code) else { return String::new() };
    tracing::debug!(code, explanation = element("Message"), "the store has refused a request");
    format!("<Code>{code}</Code>")
}

/// Replaces each empty part of a key with `EMPTY`. A trailing slash marks a folder, so it does not
/// start an empty part.
pub(super) fn filled(key: &str) -> String {
    let parts = key.split_inclusive('/');
    parts.flat_map(|part| [if part == "/" { EMPTY } else { "" }, part]).collect()
}

/// Returns the original key by removing the `EMPTY` placeholders.
pub(super) fn unfilled(key: &str) -> String {
    key.replace(EMPTY, "")
}

/// Applies `filled` to the keys and the prefixes in the XML of a listing.
fn with_filled_keys(listing: &str) -> String {
    let pieces = listing.split_inclusive('<').map(|piece| match piece.split_once('>') {
        Some((tag @ ("Key" | "Prefix"), text)) => format!("{tag}>{}", filled(text)),
        Some(_) | None => piece.to_owned(),
    });
    pieces.collect()
}
