// Command-line handling that scripts share.
import { parseArgs } from 'node:util'

/** @returns {never} */
export function fail(message) {
  console.error(message)
  process.exit(1)
}

/** Parses the script's options, and exits with one line if it cannot. */
export function parseOptions(options) {
  try {
    return parseArgs({ options }).values
  } catch (e) {
    const known = Object.keys(options).map((name) => `--${name}`)
    return fail(`${e.message}; the options are ${known.join(', ')}`)
  }
}
