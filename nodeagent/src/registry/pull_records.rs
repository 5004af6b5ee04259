//! Who has proven to a registry that they may use an image on this disk (KEP-2535). An image without a record was not pulled but
//! loaded, and is for every pod. Agents that share their images also share these files. All are empty, and all names are hashes:
//!
//! ```text
//! pulled/<image id>/<repository>/<grant>
//! pulling/<reference>/<attempt>             an image that arrives without its record, as after a crash, is for no pod
//! ```

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use sha2::{Digest, Sha256};
use trireme_containers::{files::remove_tree, image::ImageReference, runtime::Image};

use super::login::{Login, Owner};
use crate::volume::names_in;

const EVERYONE: &str = "everyone";

pub struct PullRecords<'a>(pub &'a Path);

/// A pull that has not ended. It says nothing about the image that had the name before.
#[derive(Clone)]
pub struct Attempt(String);

impl Attempt {
    pub fn new(before: Option<&Image>, unique: &str) -> Self {
        Self(hash(before.map_or("", |image| &image.id)) + &hash(unique))
    }
}

impl PullRecords<'_> {
    /// Whether a pod with these logins may use `image`, which it calls `wanted`, without asking the registry.
    pub fn allow(&self, image: &Image, wanted: &ImageReference, logins: &[Login]) -> io::Result<bool> {
        let mut names: Vec<_> = image.references.iter().filter_map(|name| ImageReference::parse(name).ok()).collect();
        let pulled = self.0.join("pulled").join(hash(&image.id));
        // Runtimes also find an image by its id, which names no repository.
        let is_by_name = names.iter().any(|name| name.name() == wanted.name());
        names.retain(|name| !is_by_name || name.name() == wanted.name());
        // In this order, because a pull that ends writes its record and then removes its attempt.
        let attempts: Vec<_> = names.iter().map(|name| names_in(&self.attempts(name))).collect::<io::Result<_>>()?;
        let mut repositories = names_in(&pulled)?;
        repositories.retain(|repository| !is_by_name || *repository == hash(&wanted.name()));
        if repositories.is_empty() {
            return Ok(attempts.iter().flatten().all(|attempt| attempt.starts_with(&hash(&image.id))));
        }
        let held: BTreeSet<_> = logins.iter().map(Some).chain([None]).flat_map(grants).collect();
        Ok(repositories.iter().all(|repository| held.iter().any(|grant| pulled.join(repository).join(grant).exists())))
    }

    /// Must precede a pull with credentials.
    pub fn begin(&self, reference: &ImageReference, attempt: &Attempt) -> io::Result<()> {
        create(&self.attempts(reference), std::slice::from_ref(&attempt.0))
    }

    /// After a pull that has failed.
    pub fn abandon(&self, reference: &ImageReference, attempt: &Attempt) -> io::Result<()> {
        let attempts = self.attempts(reference);
        remove_tree(&attempts.join(&attempt.0))?;
        // The directory stays if it has other attempts.
        drop(fs::remove_dir(attempts));
        Ok(())
    }

    /// After a pull that has succeeded. Also ends the attempts that were interrupted earlier.
    pub fn complete(&self, reference: &ImageReference, image: &Image, login: Option<&Login>) -> io::Result<()> {
        create(&self.0.join("pulled").join(hash(&image.id)).join(hash(&reference.name())), &grants(login))?;
        let attempts = self.attempts(reference);
        for name in names_in(&attempts)? {
            remove_tree(&attempts.join(name))?;
        }
        Ok(())
    }

    /// An image that is pulled by its digest does not get the tag of the reference.
    fn attempts(&self, reference: &ImageReference) -> PathBuf {
        let name = reference.digest.as_ref().map_or_else(|| reference.to_string(), |digest| reference.by_digest(digest));
        self.0.join("pulling").join(hash(&name))
    }
}

/// A Secret keeps its access when its password changes, and another Secret with the same password has access, too.
fn grants(login: Option<&Login>) -> Vec<String> {
    match login {
        None | Some(Login { owner: Owner::Node, .. }) => vec![hash(EVERYONE)],
        Some(Login { owner: Owner::ServiceAccount { uid }, .. }) => vec![hash(&format!("account {uid}"))],
        Some(Login { owner: Owner::Secret { uid }, credentials }) => {
            vec![hash(&format!("secret {uid}")), hash(&format!("login {}:{}", credentials.username, credentials.password))]
        }
    }
}

/// The files must survive every power failure that the image survives.
fn create(dir: &Path, names: &[String]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    for name in names {
        File::create(dir.join(name))?;
    }
    for dir in dir.ancestors().take(4) {
        File::open(dir)?.sync_all()?;
    }
    Ok(())
}

fn hash(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(text))
}

#[cfg(test)]
mod tests {
    use trireme_containers::runtime::RegistryCredentials;

    use super::*;

    #[test]
    fn an_image_is_for_those_who_have_pulled_it() {
        let dir = tempfile::tempdir().unwrap();
        let records = PullRecords(dir.path());
        let id = format!("sha256:{}", "1".repeat(64));
        let tagged = "r.example/web:1";
        let copy = "copy.example/web:1";
        let by_digest = format!("r.example/web@sha256:{}", "2".repeat(64));
        let references = [tagged, &by_digest, copy].map(str::to_owned).into();
        let image = Image { id: id.clone(), references, size_bytes: 0, user: None, user_name: None };
        let name = |text: &str| ImageReference::parse(text).unwrap();
        let login = |uid: &str, password: &str| Login {
            credentials: RegistryCredentials { username: "u".to_owned(), password: password.to_owned() },
            owner: Owner::Secret { uid: uid.to_owned() },
        };
        let allowed =
            |logins: &[Login]| [tagged, &by_digest, &id].map(|wanted| records.allow(&image, &name(wanted), logins).unwrap());
        records.begin(&name(tagged), &Attempt::new(Some(&image), "endless")).unwrap();
        assert_eq!(allowed(&[]), [true; 3], "a loaded image");
        records.begin(&name(tagged), &Attempt::new(None, "refused")).unwrap();
        records.abandon(&name(tagged), &Attempt::new(None, "refused")).unwrap();
        assert_eq!(allowed(&[]), [true; 3], "a failed pull changes nothing");
        records.begin(&name(tagged), &Attempt::new(None, "crashed")).unwrap();
        records.begin(&name(tagged), &Attempt::new(None, "refused")).unwrap();
        records.abandon(&name(tagged), &Attempt::new(None, "refused")).unwrap();
        assert_eq!(allowed(&[login("a", "right")]), [false; 3], "after a crash");
        records.complete(&name(tagged), &image, Some(&login("a", "right"))).unwrap();
        assert!(records.allow(&image, &name(copy), &[]).unwrap(), "a pull does not take a loaded name away");
        records.complete(&name(copy), &image, None).unwrap();
        assert_eq!(allowed(&[]), [false; 3]);
        for (uid, password, expected) in [("a", "rotated", true), ("b", "right", true), ("b", "wrong", false)] {
            assert_eq!(allowed(&[login(uid, password)]), [expected; 3], "{uid} {password}");
        }
        records.complete(&name(tagged), &image, None).unwrap();
        assert_eq!(allowed(&[]), [true; 3], "the image has become public");
    }
}
