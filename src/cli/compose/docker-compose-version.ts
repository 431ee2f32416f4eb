import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { type Project, SHORT_HASH_VERSION } from '../../compose/index.js'
import { configDir, readConfig } from '../config-file.js'

/** Where docker looks for its plugins, after the user's own directories. */
const PLUGIN_DIRS = ['/usr/local/lib', '/usr/local/libexec', '/usr/lib', '/usr/libexec'].map(
  (f) => `${f}/docker/cli-plugins`,
)
const TIMEOUT_MS = 2000

/**
 * The version of the host's `docker compose`. A new project gets the hashes of that version, so that `docker compose`
 * does not replace containers that have not changed. Undefined if there is none, and for projects without dependencies
 * and profiles, whose hashes are the same in all versions.
 */
export async function dockerComposeVersion(p: Project): Promise<string | undefined> {
  if (!Object.values(p.services).some((s) => s.depends_on || s.profiles)) return undefined
  const extra = (readConfig().cliPluginsExtraDirs as readonly string[] | undefined) ?? []
  const path = [...extra, join(configDir(), 'cli-plugins'), ...PLUGIN_DIRS]
    .map((f) => join(f, 'docker-compose'))
    .find((f) => existsSync(f))
  if (path === undefined) return undefined
  const text = await new Promise<string>((resolve) =>
    execFile(path, ['docker-cli-plugin-metadata'], { timeout: TIMEOUT_MS }, (_, out) => resolve(out)),
  )
  const version = /"Version":\s*"v?([^"]*)"/.exec(text)?.[1]
  // Distribution builds may have no version number; those are recent versions.
  return version === undefined || /^\d/.test(version) ? version : SHORT_HASH_VERSION
}
