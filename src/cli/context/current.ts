// The current context. `shoal` follows that of `docker`, unless it has one of its own, as after `swarm create`.
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readFileText } from '../../common/file-text.js'
import { changeConfig, readConfig, shoalConfigDir } from '../config-file.js'
import { removeTemporary, temporaryBeside } from '../temporary-files.js'

const ownFile = (): string => join(shoalConfigDir(), 'current-context')
const ownContext = (): string => (existsSync(ownFile()) ? readFileText(ownFile()).trim() : '')

/** Returns the current context of `docker`, whatever flags and variables say. */
export const dockerContext = (): string => readConfig().currentContext || 'default'

/** Returns the current context of `shoal`, whatever flags and variables say. */
export const shoalContext = (): string => ownContext() || dockerContext()

/** Makes a context the current one of `shoal` alone. */
export function setShoalContext(name: string): void {
  mkdirSync(shoalConfigDir(), { recursive: true, mode: 0o700 })
  const temporary = temporaryBeside(ownFile())
  try {
    writeFileSync(temporary, `${name}\n`, { flush: true })
    renameSync(temporary, ownFile())
  } finally {
    removeTemporary(temporary)
  }
}

/** Makes a context the current one of both commands. */
export function setSharedContext(name: string): void {
  changeConfig((config) => {
    if (name === 'default') delete config.currentContext
    else config.currentContext = name
  })
  rmSync(ownFile(), { force: true })
}

/** Makes a context that is being removed the current one of neither command. */
export function unsetContext(name: string): void {
  if (ownContext() === name) rmSync(ownFile())
  if (dockerContext() === name) changeConfig((config) => delete config.currentContext)
}
