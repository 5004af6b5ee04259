//! Reads the extensions of a certificate that matter for its verification.

use std::collections::{BTreeSet, HashSet};

use crate::{
    AlternativeNames, Malformed,
    name_constraints::NameConstraints,
    names::URI,
    reader::{INTEGER, OCTET_STRING, Reader, SEQUENCE, constructed, primitive},
};

const SUBJECT_KEY_ID: &str = "2.5.29.14";
const KEY_USAGE: &str = "2.5.29.15";
const ALTERNATIVE_NAMES: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
const NAME_CONSTRAINTS: &str = "2.5.29.30";
const CRL_DISTRIBUTION_POINTS: &str = "2.5.29.31";
const POLICIES: &str = "2.5.29.32";
const POLICY_MAPPINGS: &str = "2.5.29.33";
const AUTHORITY_KEY_ID: &str = "2.5.29.35";
const POLICY_CONSTRAINTS: &str = "2.5.29.36";
const EXTENDED_KEY_USAGE: &str = "2.5.29.37";
const INHIBIT_ANY_POLICY: &str = "2.5.29.54";
const AUTHORITY_INFO_ACCESS: &str = "1.3.6.1.5.5.7.1.1";

const ANY_PURPOSE: &str = "2.5.29.37.0";
const PURPOSES: [(&str, Purpose); 2] = [("1.3.6.1.5.5.7.3.1", Purpose::Server), ("1.3.6.1.5.5.7.3.2", Purpose::Client)];
/// In the first byte of the key usage.
const SIGNS_CERTIFICATES: u8 = 0x04;

/// What a certificate says about policies. The limits count the certificates below it for which they do not apply yet.
#[derive(Clone, Debug, Default)]
pub struct Policies {
    pub asserted: BTreeSet<String>,
    /// A policy of the issuer, and one that stands for it below this certificate.
    pub mappings: Vec<(String, String)>,
    pub require_explicit: Option<u32>,
    pub inhibit_mapping: Option<u32>,
    pub inhibit_any: Option<u32>,
}

/// An extended key usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Server,
    Client,
}

#[derive(Clone, Debug, Default)]
pub struct Extensions {
    /// `None` without basic constraints.
    pub is_ca: Option<bool>,
    pub max_intermediates: Option<u32>,
    /// Its key usage does not include the signing of certificates.
    pub forbids_signing: bool,
    /// `None` if it is valid for any purpose.
    pub purposes: Option<Vec<Purpose>>,
    pub names: Option<AlternativeNames>,
    pub name_constraints: Option<NameConstraints>,
    pub policies: Policies,
    pub has_unhandled_critical: bool,
}

impl Extensions {
    /// Reads the items of the list of extensions.
    pub fn read(mut list: Reader<'_>) -> Result<Self, Malformed> {
        let mut read = Self::default();
        let mut seen = HashSet::new();
        while !list.is_empty() {
            let (identifier, is_critical, value) = read_extension(&mut list).ok_or(Malformed("extension"))?;
            if is_critical && [SUBJECT_KEY_ID, AUTHORITY_KEY_ID, AUTHORITY_INFO_ACCESS].contains(&identifier.as_str()) {
                return Err(Malformed("extension: it must not be critical"));
            }
            let is_understood = read.add(&identifier, value).ok_or(Malformed("value of an extension"))?;
            read.has_unhandled_critical |= is_critical && !is_understood;
            if !seen.insert(identifier) {
                return Err(Malformed("extensions: one appears twice"));
            }
        }
        Ok(read)
    }

    /// Returns whether all that the extension says is understood, and `None` if it is malformed.
    fn add(&mut self, identifier: &str, value: &[u8]) -> Option<bool> {
        let sequence = || Reader::of_sequence(value);
        match identifier {
            BASIC_CONSTRAINTS => {
                let mut fields = sequence()?;
                self.is_ca = Some(fields.flag()?);
                self.max_intermediates = fields.optional_number(INTEGER)?;
            }
            KEY_USAGE => {
                let bits = Reader::new(value).bits()?;
                self.forbids_signing = bits.iter().any(|byte| *byte != 0) && bits[0] & SIGNS_CERTIFICATES == 0;
            }
            EXTENDED_KEY_USAGE => self.purposes = purposes(&sequence()?.each(Reader::oid)?),
            ALTERNATIVE_NAMES => return Some(!self.names.insert(AlternativeNames::read(value)?).is_empty()),
            NAME_CONSTRAINTS => return Some(!self.name_constraints.insert(NameConstraints::read(value)?).has_other_types()),
            POLICIES => {
                let policies = sequence()?.each(|list| list.enter(SEQUENCE)?.long_oid())?;
                self.policies.asserted = policies.iter().cloned().collect();
                return (self.policies.asserted.len() == policies.len()).then_some(true);
            }
            POLICY_MAPPINGS => {
                self.policies.mappings = sequence()?.each(|list| {
                    let mut pair = list.enter(SEQUENCE)?;
                    Some((pair.long_oid()?, pair.long_oid()?))
                })?;
            }
            POLICY_CONSTRAINTS => {
                let mut fields = sequence()?;
                self.policies.require_explicit = fields.optional_number(primitive(0))?;
                self.policies.inhibit_mapping = fields.optional_number(primitive(1))?;
            }
            INHIBIT_ANY_POLICY => self.policies.inhibit_any = Some(Reader::new(value).number(INTEGER)?),
            // The others are not used, but must be readable.
            SUBJECT_KEY_ID => _ = Reader::new(value).read(OCTET_STRING)?,
            AUTHORITY_KEY_ID => _ = sequence()?.enter_optional(primitive(0))?,
            AUTHORITY_INFO_ACCESS => _ = sequence()?.each(skip_access_description)?,
            CRL_DISTRIBUTION_POINTS => _ = sequence()?.each(skip_distribution_point)?,
            _ => return Some(false),
        }
        Some(true)
    }
}

/// The object identifier, whether it is critical, and the value.
fn read_extension<'a>(list: &mut Reader<'a>) -> Option<(String, bool, &'a [u8])> {
    let mut fields = list.enter(SEQUENCE)?;
    Some((fields.oid()?, fields.flag()?, fields.read(OCTET_STRING)?.content))
}

/// The alternative names in the extensions that a request asks for.
pub fn requested_names(list: Reader<'_>) -> Option<AlternativeNames> {
    let extensions = list.each(read_extension)?;
    match extensions.iter().filter(|(identifier, ..)| identifier == ALTERNATIVE_NAMES).collect::<Vec<_>>()[..] {
        [] => Some(AlternativeNames::default()),
        [(_, _, value)] => AlternativeNames::read(value),
        _ => None,
    }
}

fn purposes(identifiers: &[String]) -> Option<Vec<Purpose>> {
    let has = |wanted: &str| identifiers.iter().any(|identifier| identifier == wanted);
    if identifiers.is_empty() || has(ANY_PURPOSE) {
        return None;
    }
    Some(PURPOSES.iter().filter(|(identifier, _)| has(identifier)).map(|(_, purpose)| *purpose).collect())
}

fn skip_access_description(list: &mut Reader<'_>) -> Option<()> {
    let mut description = list.enter(SEQUENCE)?;
    description.oid()?;
    description.enter_optional(URI).map(drop)
}

fn skip_distribution_point(list: &mut Reader<'_>) -> Option<()> {
    let mut point = list.enter(SEQUENCE)?;
    if point.next_is(constructed(0)) {
        point.enter(constructed(0))?.enter(constructed(0))?.each(Reader::any)?;
    }
    Some(())
}
