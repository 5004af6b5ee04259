//! Remembers why a test failed, so that the reason can be repeated below pages of logs.

use std::{cell::RefCell, panic, sync::Once};

thread_local! {
    static LAST_PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// From now on, [`reason`] knows the panics of all threads.
pub fn remember_panics() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            // This fails only while the thread ends. Then nobody asks for the reason.
            let _ = LAST_PANIC.try_with(|last| last.replace(info.to_string()));
            report(info);
        }));
    });
}

/// The place and the message of this thread's last panic.
pub fn reason() -> String {
    LAST_PANIC.with_borrow(String::clone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_has_the_place_and_the_message() {
        remember_panics();
        panic::catch_unwind(|| panic!("no response")).unwrap_err();
        assert!(reason().contains(file!()) && reason().ends_with("no response"), "{}", reason());
    }
}
