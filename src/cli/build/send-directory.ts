import { closeSync, constants, lstatSync, openSync, readdirSync, readlinkSync, readSync } from 'node:fs'
import type { FileStat } from '#proto/buildkit'
import { kindOf, permissionsOf } from '../../buildkit/wire/file-mode.js'
import { fileStat, rawPath } from '../../buildkit/wire/file-stat.js'
import type { SentFiles } from '../../buildkit/wire/send-files.js'
import { hasWildcards, ignoreMatcher } from '../../common/path-patterns.js'
import { isBackupKeyFile, reportBackupKeyFile } from '../backup-key-files.js'
import { followLinks } from './follow-links.js'

/**
 * The files that the daemon requests from a directory: .dockerignore patterns, and paths whose symlinks are followed.
 */
export interface Selection {
  readonly include: readonly string[]
  readonly exclude: readonly string[]
  readonly follow: readonly string[]
}

const CHUNK_BYTES = 256 * 1024

/** A path for matching with patterns. Patterns are text, but names are bytes. */
const decodePath = (path: string): string =>
  /[\x80-\xff]/.test(path) ? Buffer.from(path, 'latin1').toString('utf8') : path

interface PathFilter {
  isWanted(path: string): boolean
  /** Whether a path below this directory may match, even if the directory itself does not. */
  isEntered(path: string): boolean
}

function pathFilter(root: string, { include, exclude, follow }: Selection): PathFilter {
  const wanted = [...include, ...(follow.length > 0 ? followLinks(root, follow) : [])]
  const isAll = wanted.length === 0 || wanted.includes('')
  const isIncluded = isAll ? () => true : ignoreMatcher(wanted)
  const isExcluded = exclude.length === 0 ? () => false : ignoreMatcher(exclude)
  const hasExceptions = exclude.some((p) => p.startsWith('!'))
  const begins = wanted.map((p) => (hasWildcards(p) ? p.slice(0, p.search(/[*?[\\]/)) : `${p}/`))
  return {
    isWanted: (path) => isIncluded(path) && !isExcluded(path),
    isEntered: (path) => {
      if (isExcluded(path) && !hasExceptions) return false
      return isIncluded(path) || begins.some((b) => b.startsWith(`${path}/`) || `${path}/`.startsWith(b))
    },
  }
}

/**
 * Walks a directory for BuildKit's file sync. All entries are owned by root, and the parents of a matching file are
 * included. Files with a backup key are left out, and their paths are passed to `onBackupKey`.
 */
export function walkDirectory(
  root: string,
  selection: Selection,
  onBackupKey: (path: string) => void = (path) => reportBackupKeyFile(path, 'build'),
): SentFiles {
  const { isWanted, isEntered } = pathFilter(root, selection)
  const originals = new Map<string, string>()
  function* entries(directory: string, above: readonly FileStat[]): Generator<FileStat> {
    // Parent directories that have not been sent yet.
    const waiting = [...above]
    const names = readdirSync(directory === '' ? root : rawPath(root, directory), { encoding: 'latin1' })
    for (const name of names.sort()) {
      const path = directory === '' ? name : `${directory}/${name}`
      const decoded = decodePath(path)
      const wanted = isWanted(decoded)
      const raw = rawPath(root, path)
      const s = lstatSync(raw, { bigint: true, throwIfNoEntry: false })
      if (!s || (!wanted && !(s.isDirectory() && isEntered(decoded)))) continue
      if (isBackupKeyFile(raw, s)) {
        onBackupKey(raw.toString())
        continue
      }
      let link = s.isSymbolicLink() ? readlinkSync(raw, 'buffer') : Buffer.alloc(0)
      if (wanted && s.isFile() && s.nlink > 1n) {
        const inode = `${s.dev}:${s.ino}`
        link = Buffer.from(originals.get(inode) ?? '', 'latin1')
        if (link.length === 0) originals.set(inode, path)
      }
      const version = s.isFile() ? `${s.dev}:${s.ino}:${s.ctimeNs}` : ''
      const stat = { ...asSent(fileStat(path, s, link)), uid: 0, gid: 0, version }
      if (wanted) {
        yield* waiting.splice(0)
        yield stat
      }
      if (!s.isDirectory()) continue
      for (const below of entries(path, wanted ? [] : [...waiting, stat])) {
        waiting.length = 0
        yield below
      }
    }
  }
  return { entries: entries('', []), read: (path) => contents(rawPath(root, path)) }
}

/** A socket is sent as an empty file, as docker's client does. */
const asSent = (stat: FileStat): FileStat =>
  kindOf(stat.mode) === 'socket' ? { ...stat, mode: permissionsOf(stat.mode) } : stat

const readBuffer = Buffer.allocUnsafe(CHUNK_BYTES)

/** The contents of a file. There are none if it cannot be read, which the engine reports with its name. */
function* contents(path: Buffer): Generator<Uint8Array> {
  let file: number
  try {
    // Without O_NONBLOCK, opening a pipe would wait for a writer.
    file = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK)
  } catch {
    return
  }
  try {
    for (let size = CHUNK_BYTES; size === CHUNK_BYTES;) {
      size = readSync(file, readBuffer)
      if (size > 0) yield Buffer.from(readBuffer.subarray(0, size))
    }
  } finally {
    closeSync(file)
  }
}
