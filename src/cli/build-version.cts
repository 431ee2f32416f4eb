/** Reads build/src/version.json. This is CommonJS because the bundle has `require` and no `import.meta`. */
function buildVersion(): string {
  try {
    return (require('../version.json') as { version: string }).version
  } catch {
    // An incomplete copy still runs every other command.
    return 'unknown'
  }
}

export = buildVersion
