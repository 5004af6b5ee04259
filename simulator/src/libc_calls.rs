//! Answers the C library's calls for the time, for random bytes and for host names, on the thread of a simulation.
//!
//! So every library sees simulated time, and the order of hash maps, the choices of `select!` and the keys of TLS follow the seed.
//! Other threads get the real answers.

use std::{
    cell::Cell,
    ffi::{CStr, c_char, c_int, c_long, c_uint, c_void},
    sync::atomic::{AtomicPtr, Ordering},
    time::Duration,
};

/// What the clocks of the running process show.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clocks {
    pub monotonic: Duration,
    /// Since the Unix epoch.
    pub wall: Duration,
}

// Without destructors, because the C library may call while the thread ends.
thread_local! {
    static CLOCKS: Cell<Option<Clocks>> = const { Cell::new(None) };
    static RANDOM_STATE: Cell<Option<u64>> = const { Cell::new(None) };
}

pub(crate) fn set_clocks(clocks: Clocks) {
    CLOCKS.set(Some(clocks));
}

pub(crate) fn seed_randomness(seed: u64) {
    RANDOM_STATE.set(Some(seed));
}

/// Defines the functions of this module in the program, where they take the place of the C library's.
#[macro_export]
macro_rules! intercept_libc {
    () => {
        #[allow(unsafe_code)]
        const _: () = {
            use ::std::ffi::{c_char, c_int, c_long, c_uint, c_void};

            #[unsafe(no_mangle)]
            unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut c_void) -> c_int {
                // SAFETY: the caller keeps the contract of the C function.
                unsafe { $crate::libc_calls::clock_gettime(clock, time) }
            }

            #[unsafe(no_mangle)]
            unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
                // SAFETY: the caller keeps the contract of the C function.
                unsafe { $crate::libc_calls::getrandom(buffer, length, flags) }
            }

            #[unsafe(no_mangle)]
            unsafe extern "C" fn getaddrinfo(
                host: *const c_char,
                service: *const c_char,
                hints: *const c_void,
                found: *mut c_void,
            ) -> c_int {
                // SAFETY: the caller keeps the contract of the C function.
                unsafe { $crate::libc_calls::getaddrinfo(host, service, hints, found) }
            }

            /// The C function is variadic. On x86-64 and arm64 Linux, that passes integers in the same way as fixed arguments.
            #[unsafe(no_mangle)]
            unsafe extern "C" fn syscall(
                number: c_long,
                a: c_long,
                b: c_long,
                c: c_long,
                d: c_long,
                e: c_long,
                f: c_long,
            ) -> c_long {
                // SAFETY: the caller keeps the contract of the C function.
                unsafe { $crate::libc_calls::syscall(number, [a, b, c, d, e, f]) }
            }
        };
    };
}

/// # Safety
/// `time` must point to a writable `timespec`.
pub unsafe fn clock_gettime(clock: c_int, time: *mut c_void) -> c_int {
    let now = match (CLOCKS.get(), clock) {
        (Some(clocks), libc::CLOCK_MONOTONIC | libc::CLOCK_MONOTONIC_COARSE | libc::CLOCK_BOOTTIME) => clocks.monotonic,
        (Some(clocks), libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE) => clocks.wall,
        // SAFETY: the arguments are those of this system call.
        _ => return unsafe { real_syscall(libc::SYS_clock_gettime, [clock.into(), time as c_long, 0, 0, 0, 0]) } as c_int,
    };
    let now = libc::timespec { tv_sec: now.as_secs().cast_signed(), tv_nsec: now.subsec_nanos().into() };
    // SAFETY: see above.
    unsafe { time.cast::<libc::timespec>().write(now) };
    0
}

/// # Safety
/// `buffer` must point to `length` writable bytes.
pub unsafe fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    let Some(mut state) = RANDOM_STATE.get() else {
        // SAFETY: the arguments are those of this system call.
        return unsafe { real_syscall(libc::SYS_getrandom, [buffer as c_long, length as c_long, flags.into(), 0, 0, 0]) }
            as isize;
    };
    for position in 0..length {
        state = state.wrapping_add(1);
        let [byte, ..] = xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes()).to_le_bytes();
        // SAFETY: the position is inside the buffer.
        unsafe { buffer.cast::<u8>().add(position).write(byte) };
    }
    RANDOM_STATE.set(Some(state));
    length.cast_signed()
}

/// A simulated machine has no DNS, so no query leaves the real one.
///
/// # Safety
/// The arguments must be valid for the C function.
pub unsafe fn getaddrinfo(host: *const c_char, service: *const c_char, hints: *const c_void, found: *mut c_void) -> c_int {
    type Function = unsafe extern "C" fn(*const c_char, *const c_char, *const c_void, *mut c_void) -> c_int;
    if CLOCKS.get().is_some() {
        return libc::EAI_NONAME;
    }
    // SAFETY: that is the signature of the C library's function, and the caller vouches for the arguments.
    unsafe { std::mem::transmute::<*mut c_void, Function>(real_function(c"getaddrinfo"))(host, service, hints, found) }
}

/// Version 0.2 of the crate `getrandom`, which ring uses, makes the system call itself.
///
/// # Safety
/// The arguments must be valid for the system call.
pub unsafe fn syscall(number: c_long, arguments: [c_long; 6]) -> c_long {
    let [buffer, length, flags, ..] = arguments;
    if number == libc::SYS_getrandom {
        // SAFETY: the system call has the same contract as the function.
        return unsafe { getrandom(buffer as *mut c_void, length as usize, flags as c_uint) } as c_long;
    }
    // SAFETY: see above.
    unsafe { real_syscall(number, arguments) }
}

unsafe fn real_syscall(number: c_long, [a, b, c, d, e, f]: [c_long; 6]) -> c_long {
    // No lock, because locks make system calls.
    static REAL: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
    let mut real = REAL.load(Ordering::Relaxed);
    if real.is_null() {
        real = real_function(c"syscall");
        REAL.store(real, Ordering::Relaxed);
    }
    // SAFETY: that is the signature of the C library's function, and the caller vouches for the arguments.
    unsafe { std::mem::transmute::<*mut c_void, unsafe extern "C" fn(c_long, ...) -> c_long>(real)(number, a, b, c, d, e, f) }
}

fn real_function(name: &CStr) -> *mut c_void {
    // SAFETY: the name ends with a zero.
    let function = unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) };
    assert!(!function.is_null(), "the C library has {name:?}");
    function
}
