import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { atLeast } from '../../common/version-order.js'
import {
  COMPOSE_VERSION,
  configHash,
  HASH_VERSIONS,
  hasVersionedHash,
  loadProject,
  type Project,
} from '../../compose/index.js'
import { configDir, readOptionalConfig } from '../config-file.js'

/** Where docker looks for its plugins, after the user's own directories. */
const PLUGIN_DIRS = ['/usr/local/lib', '/usr/local/libexec', '/usr/lib', '/usr/libexec'].map(
  (f) => `${f}/docker/cli-plugins`,
)
const TIMEOUT_MS = 10_000

/** A service whose hash differs between all types of docker compose. */
const PROBE = JSON.stringify({
  services: {
    probe: {
      image: 'probe',
      develop: { watch: [{ path: '/', action: 'rebuild' }] },
      devices: ['/dev/null:/dev/null:r'],
      networks: { default: { priority: 1, aliases: ['probe'] } },
      profiles: ['probe'],
      secrets: [{ source: 'probe', target: '/probe', mode: 0o400 }],
      volumes: ['/probe:/probe'],
    },
  },
  secrets: { probe: { file: '/dev/null' } },
})

/**
 * The version of the host's `docker compose`. New containers get the hashes of that version, so that `docker compose`
 * does not replace them. Undefined if there is none, and for projects whose hashes are the same in all versions.
 */
export async function dockerComposeVersion(p: Project): Promise<string | undefined> {
  if (!Object.values(p.services).some(hasVersionedHash)) return undefined
  const path = [...(readOptionalConfig().cliPluginsExtraDirs ?? []), join(configDir(), 'cli-plugins'), ...PLUGIN_DIRS]
    .map((f) => join(f, 'docker-compose'))
    .find((f) => existsSync(f))
  if (path === undefined) return undefined
  const reported = /"Version":\s*"v?([^"]*)"/.exec(await output(path, ['docker-cli-plugin-metadata']))?.[1]
  if (reported === undefined) return undefined
  if (atLeast(reported, '2.27.0')) return /^[\d.]*\d/.exec(reported)![0]
  // Some builds report "dev", and builds of 2.26 differ from each other.
  return (await probeVersion(path)) ?? (/^\d/.test(reported) ? COMPOSE_VERSION : HASH_VERSIONS.at(-1))
}

/** The newest version that hashes `PROBE` as this program does. */
async function probeVersion(path: string): Promise<string | undefined> {
  const printed = await output(path, ['-f', '-', '-p', 'probe', '--profile', 'probe', 'config', '--hash', '*'], PROBE)
  const { services } = loadProject(
    { home: '/', read: () => Buffer.from(PROBE) },
    { files: ['-'], directory: '/', name: 'probe', lookup: () => undefined, profiles: ['probe'], warn: () => {} },
  )
  return HASH_VERSIONS.findLast((version) => printed.includes(configHash(services.probe!, version)))
}

/** What the plugin prints. It gets no engine, no configuration and none of the user's COMPOSE_ variables. */
const output = (path: string, args: readonly string[], input = ''): Promise<string> =>
  new Promise((resolve) => {
    const env = { PATH: process.env.PATH, DOCKER_HOST: 'unix:///dev/null', DOCKER_CONFIG: '/nonexistent' }
    execFile(path, args, { timeout: TIMEOUT_MS, cwd: '/', env }, (_, out) => resolve(out))
      .stdin!.on('error', () => {}) // it need not read its input
      .end(input)
  })
