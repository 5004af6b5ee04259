//! The paths of the console.

/// What a path below `/console` is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleRoute<'a> {
    /// The page, a file of it, or its settings, with the path after `/console`.
    Page(&'a str),
    Login,
    Links,
    Logout,
    Sessions,
    /// `/console/api/NAME`
    Report(&'a str),
}

impl<'a> ConsoleRoute<'a> {
    pub fn from_path(path: &'a str) -> Option<Self> {
        let rest = path.strip_prefix("/console").filter(|rest| rest.is_empty() || rest.starts_with('/'))?;
        Some(match rest.strip_prefix("/api/") {
            None | Some("config") => Self::Page(rest),
            Some("login") => Self::Login,
            Some("links") => Self::Links,
            Some("logout") => Self::Logout,
            Some("sessions") => Self::Sessions,
            Some(name) => Self::Report(name),
        })
    }

    /// Whether it is needed before a login. The others are for every known user, and each report checks its reader's permissions.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Page(_) | Self::Login)
    }
}
