//! The result of a plan for a claim or volume: at most one write, and an event. The watch delivers the result of the write, which
//! starts the next step. So every state between two writes is one that the plans handle anyway.

use kube::{Client, Resource};
use trireme_controlloop::{EventKind, Recorder};
use trireme_placement::volumes::{Claim, Volume, VolumeWrite};

#[derive(Debug, Default)]
pub struct VolumeStep {
    pub write: Option<VolumeWrite>,
    /// Kind, reason and message.
    pub event: Option<(EventKind, &'static str, String)>,
}

impl VolumeStep {
    pub const NONE: Self = Self { write: None, event: None };

    pub fn write(write: VolumeWrite) -> Self {
        Self { write: Some(write), event: None }
    }

    pub fn edit_claim(claim: &Claim, edit: impl FnOnce(&mut Claim)) -> Self {
        let mut claim = Box::new(claim.clone());
        edit(&mut claim);
        Self::write(VolumeWrite::Claim(claim))
    }

    pub fn edit_volume(volume: &Volume, edit: impl FnOnce(&mut Volume)) -> Self {
        let mut volume = Box::new(volume.clone());
        edit(&mut volume);
        Self::write(VolumeWrite::Volume(volume))
    }

    pub fn with_note(self, reason: &'static str, message: impl Into<String>) -> Self {
        Self { event: Some((EventKind::Normal, reason, message.into())), ..self }
    }

    pub fn with_warning(self, reason: &'static str, message: impl Into<String>) -> Self {
        Self { event: Some((EventKind::Warning, reason, message.into())), ..self }
    }

    /// Writes, and on success records the event about `object`.
    pub async fn execute<K>(&self, client: &Client, recorder: &Recorder, object: &K) -> Result<(), kube::Error>
    where
        K: Resource<DynamicType = ()>,
    {
        if let Some(write) = &self.write {
            write.send(client).await?;
        }
        if let Some((kind, reason, message)) = &self.event {
            recorder.event(object, *kind, reason, message);
        }
        Ok(())
    }
}
