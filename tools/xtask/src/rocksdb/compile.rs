//! Compiles the RocksDB sources in `librocksdb-sys` into one archive.
//!
//! The crate's own build script compiles each of the 343 files separately, and spends most of the time on the same headers.
//! Here the files are spread over [`UNITS`] compiler runs. With `-O2`, RocksDB's default, that needs a fifth of the time.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use anyhow::{Context, Result, anyhow};

use crate::process;

/// The number of compiler runs. With fewer, the total CPU time is a little lower, but each run needs more memory, and fewer
/// can run in parallel.
const UNITS: usize = 6;
/// The memory that the compiler needs for one unit, rounded up.
const UNIT_MEMORY_KIB: u64 = 2_500 * 1024;

/// The directories of the crates with the C and C++ sources.
pub struct Sources {
    pub librocksdb_sys: PathBuf,
    pub lz4_sys: PathBuf,
    pub zstd_sys: PathBuf,
}

/// The flags of `librocksdb-sys` and of RocksDB's CMake file on Linux, without those for warnings.
///
/// The code is position-independent, because Rust links it that way.
const FLAGS: &[&str] = &[
    "-std=c++20",
    "-O2",
    // Collecting the compiler's own garbage less often saves an eighth of its time. In KiB.
    "--param=ggc-min-heapsize=1000000",
    "-fPIC",
    "-ffunction-sections",
    "-fdata-sections",
    "-fno-omit-frame-pointer",
    "-w",
    "-include",
    "cstdint",
    "-DNDEBUG",
    "-DLZ4",
    "-DZSTD",
    "-DHAVE_ALIGNED_NEW",
    "-DHAVE_UINT128_EXTENSION",
    "-DOS_LINUX",
    "-DROCKSDB_PLATFORM_POSIX",
    "-DROCKSDB_LIB_IO_POSIX",
    "-DROCKSDB_SCHED_GETCPU_PRESENT",
    "-DROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "-DROCKSDB_FALLOCATE_PRESENT",
    "-DROCKSDB_RANGESYNC_PRESENT",
];

/// Identifies how the archive is compiled. Archives with another method are not used.
pub fn method() -> String {
    format!("{UNITS} {}", FLAGS.join(" "))
}

/// Compiles everything in `build_dir` and returns the archive's path. `extra_flags` come last, so that they override ours.
///
/// # Errors
/// When a source is missing, the compiler refuses one, or the directory cannot be written.
pub fn compile(sources: &Sources, build_dir: &Path, compiler: &Path, extra_flags: &[&str]) -> Result<PathBuf> {
    fs::create_dir_all(build_dir).with_context(|| format!("cannot create {}", build_dir.display()))?;
    let list = sources.librocksdb_sys.join("rocksdb_lib_sources.txt");
    let list = fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
    let units = units(&listed_files(&sources.librocksdb_sys, &list)?);

    let objects: Vec<PathBuf> = (0..units.len()).map(|number| build_dir.join(format!("unit-{number:02}.o"))).collect();
    let compile_unit = |number: usize| -> Result<()> {
        let source = build_dir.join(format!("unit-{number:02}.cc"));
        fs::write(&source, &units[number]).with_context(|| format!("cannot write {}", source.display()))?;
        let mut command = Command::new(compiler);
        command.args(FLAGS).args(extra_flags);
        for dir in include_dirs(sources) {
            command.arg("-I").arg(dir);
        }
        process::run(command.arg("-c").arg(&source).arg("-o").arg(&objects[number]))
    };
    for_each_in_parallel(units.len(), threads(), compile_unit)?;

    let archive = build_dir.join("librocksdb.a");
    process::run(Command::new("ar").arg("crs").arg(&archive).args(&objects))?;
    Ok(archive)
}

/// The path of a source file for `#include`, and its size.
type SizedFile<'a> = (&'a str, u64);

/// The files in RocksDB's list. The crate has its own `build_version.cc`.
fn listed_files<'a>(librocksdb_sys: &Path, list: &'a str) -> Result<Vec<SizedFile<'a>>> {
    let listed = list.lines().map(str::trim).filter(|file| !file.is_empty() && *file != "util/build_version.cc");
    let listed = listed.map(|file| (file, librocksdb_sys.join("rocksdb").join(file)));
    let own = ("build_version.cc", librocksdb_sys.join("build_version.cc"));
    let sized = listed.chain([own]).map(|(file, path)| {
        let metadata = fs::metadata(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok((file, metadata.len()))
    });
    sized.collect()
}

/// The text of each unit: `#include` lines for its files. All units have similar sizes, so that they take similar times.
fn units(files: &[SizedFile]) -> Vec<String> {
    let total: u64 = files.iter().map(|(_, size)| size).sum();
    let mut units = vec![String::new(); UNITS];
    let mut before = 0;
    for (file, size) in files {
        let unit = before * UNITS as u64 / total.max(1);
        units[unit as usize].push_str(&format!("#include \"{file}\"\n"));
        before += size;
    }
    units
}

/// How many units to compile in parallel: one for each processor, but no more than fit into the free memory.
fn threads() -> usize {
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let fitting = process::available_memory_kib().map_or(processors, |free| (free / UNIT_MEMORY_KIB) as usize);
    processors.min(fitting).clamp(1, UNITS)
}

fn include_dirs(sources: &Sources) -> [PathBuf; 5] {
    let rocksdb = sources.librocksdb_sys.join("rocksdb");
    [
        rocksdb.join("include"),
        rocksdb,
        sources.librocksdb_sys.clone(),
        sources.lz4_sys.join("liblz4/lib"),
        sources.zstd_sys.join("zstd/lib"),
    ]
}

/// Calls `job` for each number below `count`, in parallel, and prints the progress. Stops at the first error.
fn for_each_in_parallel(count: usize, threads: usize, job: impl Fn(usize) -> Result<()> + Sync) -> Result<()> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(0);
    let work = || -> Result<()> {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= count {
                return Ok(());
            }
            job(number).inspect_err(|_| next.store(count, Ordering::Relaxed))?;
            let mut done = done.lock().map_err(|_| anyhow!("a compiling thread panicked"))?;
            *done += 1;
            eprintln!("  RocksDB: {done} of {count} parts are compiled");
        }
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            worker.join().map_err(|_| anyhow!("a compiling thread panicked"))??;
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_is_in_one_unit_and_all_units_have_similar_sizes() {
        let files: Vec<(String, u64)> = (0..300).map(|number| (format!("db/file_{number}.cc"), 1000 + number * 100)).collect();
        let files: Vec<SizedFile> = files.iter().map(|(file, size)| (file.as_str(), *size)).collect();
        let units = units(&files);
        assert_eq!(units.len(), UNITS);
        let included: Vec<String> = units.iter().flat_map(|unit| unit.lines()).map(str::to_owned).collect();
        let expected: Vec<String> = files.iter().map(|(file, _)| format!("#include \"{file}\"")).collect();
        assert_eq!(included, expected);
        let average = files.iter().map(|(_, size)| size).sum::<u64>() / UNITS as u64;
        let largest = files[files.len() - 1].1;
        for unit in units {
            let size: u64 = files.iter().filter(|(file, _)| unit.contains(&format!("\"{file}\""))).map(|(_, size)| size).sum();
            assert!(size.abs_diff(average) <= largest, "{size} bytes, the average is {average}");
        }
    }

    #[test]
    fn empty_lines_in_the_list_are_ignored_and_a_missing_file_is_an_error() {
        let dir = std::env::temp_dir().join(format!("trireme-xtask-units-{}", std::process::id()));
        fs::create_dir_all(dir.join("rocksdb/db")).unwrap();
        fs::write(dir.join("rocksdb/db/a.cc"), "abc").unwrap();
        fs::write(dir.join("build_version.cc"), "").unwrap();
        let files = listed_files(&dir, "db/a.cc\nutil/build_version.cc\n\n").unwrap();
        assert_eq!(files, [("db/a.cc", 3), ("build_version.cc", 0)]);
        let error = listed_files(&dir, "db/b.cc\n").unwrap_err();
        assert!(error.to_string().contains("rocksdb/db/b.cc"), "{error}");
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn the_first_error_stops_the_others() {
        let error = for_each_in_parallel(1000, 4, |number| if number == 3 { Err(anyhow!("part {number}")) } else { Ok(()) });
        assert_eq!(error.unwrap_err().to_string(), "part 3");
    }
}
