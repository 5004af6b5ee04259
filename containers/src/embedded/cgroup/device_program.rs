//! Compiles the devices that a container may use to a program for cgroup v2 (`BPF_PROG_TYPE_CGROUP_DEVICE`). No I/O.
//!
//! The kernel passes three numbers of 32 bits: the kind of the device and the access, its major number, and its minor number. The
//! program returns 1 to allow the access.

use std::fmt;

use serde::Deserialize;

use crate::embedded::kernel::Instruction;

// The operations (Documentation/bpf/standardization/instruction-set.rst).
const LOAD_32_BITS: u8 = 0x61;
const SET: u8 = 0xb7;
const AND: u8 = 0x57;
const SHIFT_RIGHT: u8 = 0x77;
const JUMP_IF_DIFFERENT: u8 = 0x55;
const JUMP_IF_ANY_BIT: u8 = 0x45;
const EXIT: u8 = 0x95;

// The registers.
const RESULT: u8 = 0;
const ARGUMENT: u8 = 1;
const KIND: u8 = 2;
const ACCESS: u8 = 3;
const MAJOR: u8 = 4;
const MINOR: u8 = 5;

/// `BPF_DEVCG_ACC_*`, with their letters in cgroup v1.
const ACCESS_BITS: [(char, i32); 3] = [('m', 1), ('r', 2), ('w', 4)];
const BLOCK_DEVICE: i32 = 1;
const CHARACTER_DEVICE: i32 = 2;

/// Some access to some devices. `None` stands for all.
#[derive(Clone, Debug, Deserialize)]
pub struct Permission {
    /// `b` or `c`.
    #[serde(rename = "type")]
    kind: Option<char>,
    major: Option<i32>,
    minor: Option<i32>,
    access: String,
}

/// As cgroup v1 reads it: `c 1:3 rwm`.
impl fmt::Display for Permission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor] = [self.major, self.minor].map(|number| number.map_or("*".to_owned(), |number| number.to_string()));
        write!(formatter, "{} {major}:{minor} {}", self.kind.unwrap_or('a'), self.access)
    }
}

pub fn compile(allowed: &[&Permission]) -> Vec<Instruction> {
    let mut program = vec![
        load_argument(KIND, 0),
        with_value(AND, KIND, 0xffff),
        load_argument(ACCESS, 0),
        with_value(SHIFT_RIGHT, ACCESS, 16),
        load_argument(MAJOR, 4),
        load_argument(MINOR, 8),
    ];
    for permission in allowed {
        program.extend(allow(permission));
    }
    program.extend(return_value(0));
    program
}

fn load_argument(register: u8, offset: i16) -> Instruction {
    Instruction { code: LOAD_32_BITS, registers: ARGUMENT << 4 | register, offset, value: 0 }
}

/// Each check that fails jumps to the first instruction after these.
fn allow(permission: &Permission) -> Vec<Instruction> {
    let forbidden = ACCESS_BITS.iter().filter(|(letter, _)| !permission.access.contains(*letter)).map(|(_, bit)| bit).sum();
    let kind = permission.kind.map(|kind| if kind == 'b' { BLOCK_DEVICE } else { CHARACTER_DEVICE });
    let mut block = vec![with_value(JUMP_IF_ANY_BIT, ACCESS, forbidden)];
    for (register, wanted) in [(KIND, kind), (MAJOR, permission.major), (MINOR, permission.minor)] {
        block.extend(wanted.map(|wanted| with_value(JUMP_IF_DIFFERENT, register, wanted)));
    }
    let accept = return_value(1);
    for (check, skipped) in block.iter_mut().rev().zip(accept.len() as i16..) {
        check.offset = skipped;
    }
    block.extend(accept);
    block
}

fn return_value(result: i32) -> [Instruction; 2] {
    [with_value(SET, RESULT, result), with_value(EXIT, 0, 0)]
}

fn with_value(code: u8, register: u8, value: i32) -> Instruction {
    Instruction { code, registers: register, offset: 0, value }
}
