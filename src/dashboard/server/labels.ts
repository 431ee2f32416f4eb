// Which values of labels the page gets. Those of other programs often have passwords from `.env`.
import { redactSecrets } from '../../common/redact.js'

const OWN_LABEL = /^(?:shoal|com\.docker)\./
/** Shoal's labels whose value is a command line. */
const COMMAND_LABEL = /^shoal\.(?:dump|.*[.-]command)$/
/** What the page shows for a value that it does not get. */
const HIDDEN = '(hidden)'

/** Returns a label's value if it is one of Shoal's or Docker's own, without credentials. */
export function visibleValue(key: string, value: string): string {
  if (value === '' || (key === 'shoal.dump' && (value === 'auto' || value === 'none'))) return value
  return OWN_LABEL.test(key) && !COMMAND_LABEL.test(key) ? redactSecrets(value) : HIDDEN
}

/** Returns the labels with the values that the page may get. */
export const visibleLabels = (labels: Readonly<Record<string, string>> = {}): Record<string, string> =>
  Object.fromEntries(Object.entries(labels).map(([key, value]) => [key, visibleValue(key, value)]))
