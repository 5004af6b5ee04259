//! The parameters of operations. The names in a set are separated by spaces.

pub const LIST: &str = "allowWatchBookmarks continue fieldSelector labelSelector limit pretty resourceVersion \
                        resourceVersionMatch sendInitialEvents shardSelector timeoutSeconds watch";
pub const READ: &str = "pretty";
pub const WRITE: &str = "dryRun fieldManager fieldValidation pretty";
pub const PATCH: &str = "dryRun fieldManager fieldValidation force pretty";
pub const DELETE: &str =
    "dryRun gracePeriodSeconds ignoreStoreReadErrorWithClusterBreakingPotential orphanDependents pretty propagationPolicy";
pub const DELETE_COLLECTION: &str = "continue dryRun fieldSelector gracePeriodSeconds \
                                     ignoreStoreReadErrorWithClusterBreakingPotential labelSelector limit orphanDependents \
                                     pretty propagationPolicy resourceVersion resourceVersionMatch sendInitialEvents \
                                     shardSelector timeoutSeconds";
pub const LOG: &str =
    "container follow insecureSkipTLSVerifyBackend limitBytes pretty previous sinceSeconds stream tailLines timestamps";

/// The subresources that connect the client with another server, and their parameters.
pub const CONNECT: &[(&str, &str)] = &[
    ("attach", "container stderr stdin stdout tty"),
    ("exec", "command container stderr stdin stdout tty"),
    ("portforward", "ports"),
    ("proxy", "path"),
];

/// Name, type and description.
const PARAMETERS: &[(&str, &str, &str)] = &[
    ("allowWatchBookmarks", "boolean", "Whether a watch also sends events of type BOOKMARK."),
    ("command", "string", "The command to run, one parameter for each argument. It does not run in a shell."),
    ("container", "string", "The container that is meant. Defaults to the only container if there is one container in the pod."),
    ("continue", "string", "Where to go on with a list that was cut by a limit, as the server gave it."),
    ("dryRun", "string", "When present, nothing is persisted. The only valid value is All."),
    ("fieldManager", "string", "The name of the actor or entity that makes these changes: at most 128 printable characters."),
    ("fieldSelector", "string", "Restricts the objects by their fields. Defaults to everything."),
    ("fieldValidation", "string", "What to do with unknown or duplicate fields: Ignore, Warn or Strict."),
    ("follow", "boolean", "Follow the log stream of the pod."),
    ("force", "boolean", "Whether an apply takes over fields that others own."),
    ("gracePeriodSeconds", "integer", "The duration in seconds before the object should be deleted. Zero means at once."),
    ("ignoreStoreReadErrorWithClusterBreakingPotential", "boolean", "Deletes an unreadable object. Trireme ignores it."),
    ("insecureSkipTLSVerifyBackend", "boolean", "Whether the certificate of the node is not verified."),
    ("labelSelector", "string", "Restricts the objects by their labels. Defaults to everything."),
    ("limit", "integer", "The maximum number of items that a list call returns."),
    ("limitBytes", "integer", "The maximum number of log bytes to return."),
    ("name", "string", "The name of the object."),
    ("namespace", "string", "The namespace of the objects."),
    ("orphanDependents", "boolean", "Deprecated: use propagationPolicy. Whether dependents are left alone."),
    ("path", "string", "The path of the forwarded request."),
    ("ports", "integer", "The ports to forward. Required over WebSocket."),
    ("pretty", "string", "If 'true', then the output is pretty printed."),
    ("previous", "boolean", "Return the logs of the previous, terminated container."),
    ("propagationPolicy", "string", "Whether and how dependents are collected: Orphan, Background or Foreground."),
    ("resourceVersion", "string", "How fresh or how old the response has to be."),
    ("resourceVersionMatch", "string", "How resourceVersion is applied to a list: NotOlderThan or Exact."),
    ("sendInitialEvents", "boolean", "Whether a watch begins with the objects there are."),
    ("shardSelector", "string", "Restricts the objects to a range of hashes. Trireme ignores it."),
    ("sinceSeconds", "integer", "Only logs newer than this many seconds."),
    ("stderr", "boolean", "Whether the client gets the standard error stream."),
    ("stdin", "boolean", "Whether the client sends the standard input."),
    ("stdout", "boolean", "Whether the client gets the standard output."),
    ("stream", "string", "Which stream of the log to return: All, Stdout or Stderr."),
    ("tailLines", "integer", "How many lines from the end of the logs to show."),
    ("timeoutSeconds", "integer", "The timeout of the call in seconds, however active it is."),
    ("timestamps", "boolean", "Whether each line begins with its time."),
    ("tty", "boolean", "Whether the process gets a terminal."),
    ("watch", "boolean", "Watch for changes and return them as a stream."),
];

pub fn type_and_description(name: &str) -> (&'static str, &'static str) {
    PARAMETERS.iter().find(|(known, _, _)| *known == name).map_or(("string", ""), |(_, of_type, text)| (*of_type, *text))
}
