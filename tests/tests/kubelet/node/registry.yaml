version: 0.1
log: { level: error }
storage:
  filesystem: { rootdirectory: $FOLDER/registry }
