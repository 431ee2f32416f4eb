// The stock docker clients that this machine has.
import { spawnSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { findPrograms } from './skip.js'

/** Each installed client once, the first on the PATH first. */
export const DOCKERS: readonly string[] = findPrograms('docker').filter(
  (path, i, all) => all.findIndex((other) => realpathSync(other) === realpathSync(path)) === i,
)

/** Those, after the one that BUILD_DOCKER names: .ci/run installs a current client with buildx and Compose. */
export const ALL_DOCKERS: readonly string[] = [
  ...(process.env.BUILD_DOCKER ? [process.env.BUILD_DOCKER] : []),
  ...DOCKERS,
]

/** A DOCKER_CONFIG with the plugins in its `cli-plugins`. */
export const PLUGIN_CONFIG = process.env.BUILD_DOCKER_CONFIG ?? process.env.DOCKER_CONFIG ?? '/nonexistent'

function output(docker: string, ...args: string[]): string | null {
  const r = spawnSync(docker, args, { env: { ...process.env, DOCKER_CONFIG: PLUGIN_CONFIG }, encoding: 'utf8' })
  return r.status === 0 ? r.stdout : null
}

export const majorVersion = (docker: string): number =>
  Number(/version (\d+)\./.exec(output(docker, '--version') ?? '')?.[1])

export const hasPlugin = (docker: string, plugin: 'buildx' | 'compose'): boolean =>
  output(docker, plugin, 'version') !== null
