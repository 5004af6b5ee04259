//! What a container gets from the embedded runtime when it starts: its files, its privileges, and the reason if it cannot start.
//! Needs root and the packages busybox-static, runc and crun.

mod confinement;
mod devices;
mod handlers;
mod images;
mod mounts;
mod pod;
mod storage_drivers;
