import { hash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { readJsonFile } from '../../common/json-file.js'
import { configDir } from '../config-file.js'
import { removeTemporary, temporaryBeside } from '../temporary-files.js'

/** A context's meta.json, in the docker command's format. */
export interface ContextMeta {
  Name: string
  /** The docker command keeps fields that it does not know. `ShoalManagers` has the hosts for a failover. */
  Metadata: { Description?: string; ShoalManagers?: string[]; ShoalSwarmID?: string }
  Endpoints: { docker?: { Host?: string; SkipTLSVerify?: boolean } }
}

/** The two directories of a context, named by the digest of its name. */
export function contextDirs(name: string): { meta: string; tls: string } {
  const id = hash('sha256', name)
  return { meta: join(configDir(), 'contexts/meta', id), tls: join(configDir(), 'contexts/tls', id) }
}

export const hasContext = (name: string): boolean => existsSync(join(contextDirs(name).meta, 'meta.json'))

/** Reads a context. Throws docker's error if it does not exist. */
export function readContext(name: string): ContextMeta {
  const file = join(contextDirs(name).meta, 'meta.json')
  try {
    return readJsonFile(file) as ContextMeta
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code !== 'ENOENT') throw new Error(`context "${name}": ${(e as Error).message}`)
    throw new Error(`context "${name}": context not found: open ${file}: no such file or directory`)
  }
}

/** All contexts in the order of their names, without "default", which has no file. */
export function allContexts(): ContextMeta[] {
  const top = join(configDir(), 'contexts/meta')
  const ids = existsSync(top) ? readdirSync(top) : []
  return ids
    .map((id) => readJsonFile(join(top, id, 'meta.json')) as ContextMeta)
    .sort((a, b) => (a.Name < b.Name ? -1 : 1))
}

/** Writes a context. `tls` has the contents of its files by name. No file is replaced before all are written. */
export function writeContext(meta: ContextMeta, tls?: Readonly<Record<string, Buffer>>): void {
  const dirs = contextDirs(meta.Name)
  const tlsDir = join(dirs.tls, 'docker')
  const files = [
    ...Object.entries(tls ?? {}).map(([name, content]) => ({ path: join(tlsDir, name), content, isPrivate: true })),
    { path: join(dirs.meta, 'meta.json'), content: JSON.stringify(meta), isPrivate: false },
  ].map((file) => ({ ...file, temporary: temporaryBeside(file.path) }))
  try {
    for (const { path, content, isPrivate, temporary } of files) {
      mkdirSync(dirname(path), { recursive: true, mode: isPrivate ? 0o700 : 0o755 })
      writeFileSync(temporary, content, { mode: isPrivate ? 0o600 : 0o666, flush: true })
    }
    for (const { path, temporary } of files) renameSync(temporary, path)
  } finally {
    for (const { temporary } of files) removeTemporary(temporary)
  }
  if (!tls) return
  if (Object.keys(tls).length === 0) rmSync(dirs.tls, { recursive: true, force: true })
  else for (const name of readdirSync(tlsDir)) if (!(name in tls)) rmSync(join(tlsDir, name), { recursive: true })
}

/** Removes a context with its certificates. It need not exist. */
export function removeContext(name: string): void {
  const dirs = contextDirs(name)
  rmSync(dirs.meta, { recursive: true, force: true })
  rmSync(dirs.tls, { recursive: true, force: true })
}
