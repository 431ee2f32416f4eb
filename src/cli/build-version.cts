/** Reads build/src/version.json. This is CommonJS because the bundle has `require` and no `import.meta`. */
function buildVersion(): { version: string; isCliOnly?: boolean } {
  try {
    return require('../version.json')
  } catch {
    // An incomplete copy still runs every other command.
    return { version: 'unknown' }
  }
}

export = buildVersion
