// The setting of `shoal protect --rehearse` (docs/reference/rehearsals.md). The command and the leader both read it.
import { invalid } from '../errors.js'
/** The key in x-shoal. */
export const REHEARSE_KEY = 'rehearse'
/** The key in x-shoal with the Compose service that tests the application on a rehearsal's copy. */
export const TEST_KEY = 'test'

/** Reads the setting from the value of x-shoal. It accepts the booleans that Compose accepts. @throws invalid */
export function rehearseSetting(extension: unknown): boolean {
  const value = (extension as Record<string, unknown> | null | undefined)?.[REHEARSE_KEY] ?? false
  const text = typeof value === 'object' ? '' : String(value).trim()
  if (/^(true|yes|y|on)$/i.test(text)) return true
  if (/^(false|no|n|off)$/i.test(text)) return false
  throw invalid('badRehearse', `invalid value ${JSON.stringify(value)}: use true or false`, { key: REHEARSE_KEY })
}

/** Whether a project's manifest has the setting. Settings that cannot be read count as none. */
export function hasRehearseSetting(manifest: { readonly settings: string } | null | undefined): boolean {
  try {
    return rehearseSetting(JSON.parse(manifest?.settings ?? ''))
  } catch {
    // The project has no settings, or another client has sent invalid ones.
    return false
  }
}
