// What the startup snapshot of the command has loaded, beside Node's bootstrap (stage.mjs).
require('node:stream')
