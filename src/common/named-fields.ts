import { commaFields } from './comma-fields.js'
import { Exit } from './exit.js'

/** Turns "type=local,dest=out" into a map. Names become lower-case. */
export function namedFields(flag: string, text: string): Record<string, string> {
  return Object.fromEntries(
    commaFields(text).map((field) => {
      const at = field.indexOf('=')
      if (at < 1) throw new Exit(1, `invalid value "${text}" for --${flag}: "${field}" is not NAME=VALUE`)
      return [field.slice(0, at).trim().toLowerCase(), field.slice(at + 1)]
    }),
  )
}
