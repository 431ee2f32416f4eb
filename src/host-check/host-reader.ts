import { execFile } from 'node:child_process'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'

/** How rules read a host. Unreadable values are null or empty, so a missing file fails no rule. */
export interface HostReader {
  /** The text of a file. If its name ends with .gz it is unpacked. */
  readonly text: (path: string) => string | null
  readonly list: (dir: string) => readonly string[]
  readonly link: (path: string) => string | null
  /** The output of a program; null if it is missing, fails or takes too long. */
  readonly run: (program: string, ...args: readonly string[]) => Promise<string | null>
}

const PROGRAM_TIMEOUT_MS = 5000

/** Reads this host's facts. `root` is the directory where its file system begins. */
export const createHostReader = (root = '/'): HostReader => ({
  text: (path) =>
    orNull(() => {
      const bytes = readFileSync(join(root, path))
      return (path.endsWith('.gz') ? gunzipSync(bytes) : bytes).toString()
    }),
  list: (dir) => orNull(() => readdirSync(join(root, dir))) ?? [],
  link: (path) => orNull(() => readlinkSync(join(root, path))),
  run: (program, ...args) =>
    new Promise((resolve) => {
      const env = { ...process.env, PATH: `${process.env.PATH ?? ''}:/usr/sbin:/sbin`, LC_ALL: 'C' }
      execFile(program, args, { env, timeout: PROGRAM_TIMEOUT_MS }, (error, out) => resolve(error ? null : out))
    }),
})

function orNull<T>(read: () => T): T | null {
  try {
    return read()
  } catch {
    return null // missing, or not readable for this user; the rule decides what that means
  }
}
