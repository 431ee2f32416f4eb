import { mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { readFileText } from '../common/file-text.js'

/** The docker command's configuration file, shared so that logins work with both clients. */
export interface ConfigFile {
  auths?: Record<string, { auth?: string; identitytoken?: string; username?: string; password?: string }>
  /** The default credential helper (`docker-credential-NAME`); `credHelpers` overrides it. */
  credsStore?: string
  credHelpers?: Record<string, string>
  /** Proxies by the engine's address, or "default". */
  proxies?: Record<string, Partial<Record<'httpProxy' | 'httpsProxy' | 'noProxy' | 'ftpProxy' | 'allProxy', string>>>
  currentContext?: string
  detachKeys?: string
  [other: string]: unknown
}

/** The directory with docker's configuration, which this command shares. */
export const configDir = (): string => process.env.DOCKER_CONFIG ?? join(homedir(), '.docker')
export const configPath = (): string => join(configDir(), 'config.json')

/** Reads the file. Without one the configuration is empty; a file that is not JSON is an error. */
export function readConfig(): ConfigFile {
  let text: string
  try {
    text = readFileText(configPath())
  } catch {
    return {} // Nothing configured.
  }
  try {
    return JSON.parse(text) as ConfigFile
  } catch (e) {
    throw new Error(`loading config file: ${configPath()}: ${(e as Error).message}`)
  }
}

/**
 * Changes the file atomically, so that readers see the old or the new text. It has mode 0600 because of the credentials
 * in it.
 */
export function changeConfig(change: (c: ConfigFile) => void): void {
  const config = readConfig()
  change(config)
  mkdirSync(configDir(), { recursive: true, mode: 0o700 })
  const fresh = `${configPath()}.${process.pid}`
  writeFileSync(fresh, `${JSON.stringify(config, null, '\t')}\n`, { mode: 0o600 })
  renameSync(fresh, configPath())
}
