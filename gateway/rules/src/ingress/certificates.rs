//! Chooses a certificate for each name from the `tls` entries of all Ingresses of one front.
//!
//! A host gets the certificate of its [holder](super::hosts). Wildcards, the default certificate and names without rules stay
//! with the namespace that has provided them so far.

use std::collections::{BTreeMap, HashMap, HashSet};

use k8s_openapi::api::networking::v1::Ingress;
use trireme_controlloop::{ObjectKey, meta::namespace};

use super::{
    entries::hosts_of,
    hosts::{Hosts, wildcard_for},
};
use crate::{
    inputs::{Inputs, NamedCertificate},
    keys::has_name,
    plan::Plan,
    shards::{OBJECT_LIMIT_BYTES, json_bytes},
    subject::Subject,
    table::Certificate,
};

const STAND_IN: &str = "Clients get a certificate that they cannot verify";

/// What one `tls` entry has for one name.
pub struct Offer<'a> {
    /// `None` for the default certificate of the class.
    ingress: Option<&'a Ingress>,
    pub namespace: &'a str,
    pub certificate: Option<Certificate>,
    names_secret: bool,
}

impl Offer<'_> {
    fn warn(&self, plan: &mut Plan, reason: &'static str, message: String) {
        if let Some(ingress) = self.ingress {
            plan.warn(&Subject::of::<Ingress>(&ingress.metadata), reason, message);
        }
    }
}

/// By name. The empty name has the default certificate.
pub type Chosen<'a> = BTreeMap<&'a str, &'a Offer<'a>>;

pub struct Certificates<'a> {
    hosts: &'a Hosts<'a>,
    of_class: Option<&'a NamedCertificate>,
    /// By name, the oldest first.
    offers: BTreeMap<&'a str, Vec<Offer<'a>>>,
}

impl<'a> Certificates<'a> {
    /// `ingresses` are sorted by age. `of_class` is the default certificate in the settings.
    pub fn read(
        plan: &mut Plan,
        inputs: &Inputs,
        ingresses: &[&'a Ingress],
        hosts: &'a Hosts<'a>,
        of_class: Option<&'a NamedCertificate>,
    ) -> Certificates<'a> {
        let mut certificates = Certificates { hosts, of_class, offers: BTreeMap::new() };
        if let Some(default) = of_class {
            let offer =
                Offer { ingress: None, namespace: "", certificate: Some(default.certificate.clone()), names_secret: true };
            certificates.offers.insert("", vec![offer]);
        }
        for ingress in ingresses {
            certificates.add_offers(plan, inputs, ingress);
        }
        certificates
    }

    fn add_offers(&mut self, plan: &mut Plan, inputs: &Inputs, ingress: &'a Ingress) {
        let subject = Subject::of::<Ingress>(&ingress.metadata);
        let namespace = namespace(&ingress.metadata);
        let mut own = Vec::new();
        let mut wanted: Vec<(&str, Option<Certificate>, bool)> = Vec::new();
        for tls in ingress.spec.iter().flat_map(|spec| spec.tls.iter().flatten()) {
            let secret = tls.secret_name.as_deref().filter(|name| !name.is_empty());
            let read = secret.map(|name| inputs.secrets.certificate(&ObjectKey::new(namespace, name)));
            let read = read.transpose().unwrap_or_else(|why| {
                plan.warn(&subject, "InvalidCertificate", format!("TLS does not work: {why}"));
                None
            });
            let mut names: Vec<&str> = tls.hosts.iter().flatten().map(String::as_str).collect();
            if names.is_empty() {
                names.push("");
            }
            for name in names {
                let mut usable = read.as_ref();
                if !name.is_empty() && usable.is_some_and(|read| !has_name(&read.names, name)) {
                    let message = format!("The certificate in the Secret {} is not valid for {name}", secret.unwrap_or_default());
                    plan.warn(&subject, "InvalidCertificate", message);
                    if self.is_covered_by_class(name) {
                        usable = None;
                    }
                }
                wanted.push((name, usable.map(|read| read.certificate.clone()), secret.is_some()));
            }
            own.extend(read);
        }
        // As in ingress-nginx, a host that no entry lists gets TLS if one of the certificates is valid for it.
        for name in self.unlisted_names(ingress, &wanted) {
            let valid = own.iter().find(|read| has_name(&read.names, name));
            if valid.is_some() || self.is_covered_by_class(name) {
                wanted.push((name, valid.map(|read| read.certificate.clone()), true));
            }
        }
        let mut bytes = 0;
        for (name, certificate, names_secret) in wanted {
            bytes += json_bytes(&certificate);
            if bytes > OBJECT_LIMIT_BYTES {
                return plan.warn(&subject, "TooLarge", too_large());
            }
            self.offers.entry(name).or_default().push(Offer { ingress: Some(ingress), namespace, certificate, names_secret });
        }
    }

    /// The hosts and aliases of an Ingress with `tls` that are not among the `listed` names.
    fn unlisted_names(&self, ingress: &'a Ingress, listed: &[(&str, Option<Certificate>, bool)]) -> Vec<&'a str> {
        if listed.is_empty() {
            return Vec::new();
        }
        let listed: HashSet<&str> = listed.iter().map(|(name, ..)| *name).collect();
        let mut names = hosts_of(ingress);
        let aliases: Vec<&str> =
            names.iter().flat_map(|host| self.hosts.aliases_of(host, namespace(&ingress.metadata))).collect();
        names.extend(aliases);
        names.retain(|name| {
            let is_listed = listed.contains(name) || wildcard_for(name).is_some_and(|it| listed.contains(it.as_str()));
            !name.is_empty() && !is_listed
        });
        names
    }

    fn is_covered_by_class(&self, name: &str) -> bool {
        self.of_class.is_some_and(|default| has_name(&default.names, name))
    }

    /// Whether this namespace or the host's holder lists the host under `tls`. Nobody else can make its routes redirect to HTTPS.
    pub fn is_tls_wanted(&self, host: &str, namespace: &str) -> bool {
        let holder = self.hosts.holder(host);
        !host.is_empty() && self.covering(host).any(|offer| offer.namespace == namespace || Some(offer.namespace) == holder)
    }

    /// The hosts for which `is_passed_through` holds need no certificate.
    pub fn choose(&self, plan: &mut Plan, is_passed_through: impl Fn(&str) -> bool) -> Chosen<'_> {
        let mut chosen: Chosen<'_> = self.offers.keys().filter_map(|name| Some((*name, self.winner(name)?))).collect();
        self.repeat_for_hidden_hosts(plan, &mut chosen);
        for (name, offers) in &self.offers {
            let served = served(&chosen, name).and_then(|offer| offer.certificate.as_ref());
            for offer in offers {
                if !self.may_offer(name, offer) {
                    let message = format!("The host {name:?} belongs to another namespace, so its entry in tls has no effect");
                    offer.warn(plan, "Conflict", message);
                } else if name.is_empty() && self.of_class.is_some() {
                    // The hosts of its Ingress have offers of their own.
                } else if offer.certificate.is_some() && offer.certificate.as_ref() != served {
                    offer.warn(plan, "Conflict", format!("The host {name:?} keeps the certificate of another Ingress"));
                } else if !offer.names_secret && served.is_none() && !is_passed_through(name) {
                    offer.warn(plan, "InvalidCertificate", format!("{STAND_IN}: the host {name:?} needs a secretName"));
                }
            }
        }
        chosen
    }

    /// Of the offers for exactly this name.
    fn winner(&self, name: &str) -> Option<&Offer<'a>> {
        let usable = || self.offers_for(name).filter(|offer| offer.certificate.is_some() && self.may_offer(name, offer));
        let from = |namespace: &str| usable().find(|offer| offer.namespace == namespace);
        match self.holder(name) {
            _ if name.is_empty() && self.of_class.is_some() => usable().next(),
            Some(holder) if self.own_offer(name, holder).is_some() => from(holder),
            _ => self.hosts.certificate_holder(name).and_then(from).or_else(|| usable().next()),
        }
    }

    /// The gateway takes the most specific name, so another namespace's wildcard can hide the certificate that a host relies on.
    /// Such a host gets that certificate under its own name.
    fn repeat_for_hidden_hosts<'s>(&'s self, plan: &mut Plan, chosen: &mut Chosen<'s>) {
        let default = chosen.get("").copied();
        let mut bytes_by_namespace: HashMap<&str, usize> = HashMap::new();
        for (host, holder) in self.hosts.all() {
            if !is_single_name(host) || chosen.contains_key(host) {
                continue;
            }
            let own = self.own_offer(host, holder);
            let listed = self.offers_for(host).find(|offer| offer.namespace == holder);
            let Some(wanted) = own.or(listed.and(default)) else { continue };
            if served(chosen, host).is_some_and(|offer| offer.certificate == wanted.certificate) {
                continue;
            }
            let bytes = bytes_by_namespace.entry(holder).or_default();
            *bytes += json_bytes(&wanted.certificate);
            if *bytes <= OBJECT_LIMIT_BYTES {
                chosen.insert(host, wanted);
            } else if let Some(asking) = own.or(listed) {
                asking.warn(plan, "TooLarge", too_large());
            }
        }
    }

    fn holder(&self, name: &str) -> Option<&'a str> {
        if is_single_name(name) { self.hosts.holder(name) } else { None }
    }

    /// As in ingress-nginx, an entry for a host that has rules counts only beside one of them.
    fn may_offer(&self, name: &str, offer: &Offer<'_>) -> bool {
        self.holder(name).is_none_or(|holder| holder == offer.namespace) || self.hosts.has_rule(name, offer.namespace)
    }

    /// The most specific certificate that a namespace has for a host.
    fn own_offer(&self, host: &str, namespace: &str) -> Option<&Offer<'a>> {
        self.covering(host).chain(self.offers_for("")).find(|offer| offer.namespace == namespace && offer.certificate.is_some())
    }

    /// The wildcard of a certificate stands for one label.
    fn covering<'s>(&'s self, host: &str) -> impl Iterator<Item = &'s Offer<'a>> + use<'s, 'a> {
        let by_wildcard = wildcard_for(host).map(|wildcard| self.offers_for(&wildcard));
        self.offers_for(host).chain(by_wildcard.into_iter().flatten())
    }

    fn offers_for(&self, name: &str) -> std::slice::Iter<'_, Offer<'a>> {
        self.offers.get(name).map_or(&[][..], Vec::as_slice).iter()
    }
}

fn is_single_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('*')
}

/// The offer whose certificate the gateway shows for a name.
pub fn served<'a>(chosen: &Chosen<'a>, name: &str) -> Option<&'a Offer<'a>> {
    let by_wildcard = || name.match_indices('.').find_map(|(dot, _)| chosen.get(format!("*{}", &name[dot..]).as_str()));
    chosen.get(name).or_else(by_wildcard).or_else(|| chosen.get("")).copied()
}

fn too_large() -> String {
    let why = format!("the certificates, repeated for each host, have more than {OBJECT_LIMIT_BYTES} bytes; use a wildcard");
    format!("TLS does not work for all hosts: {why}")
}
