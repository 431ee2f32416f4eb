// What storage can do to the files of a restic repository.
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** The files below a directory, the largest first. */
export const repositoryFileList = (dir: string): string[] =>
  readdirSync(dir, { recursive: true, encoding: 'utf8' })
    .map((name) => join(dir, name))
    .filter((path) => statSync(path).isFile())
    .sort((a, b) => statSync(b).size - statSync(a).size)

/** restic's files are read-only. */
const rewrite =
  (change: (content: Buffer) => Uint8Array) =>
  (path: string): void => {
    const content = readFileSync(path)
    rmSync(path)
    writeFileSync(path, change(content))
  }

export const DAMAGE = {
  lose: (path: string): void => rmSync(path),
  empty: rewrite(() => Buffer.alloc(0)),
  truncate: rewrite((content) => content.subarray(0, Math.floor(content.length * 0.75))),
  /** Changes a bit, by default in the first blob. Doing it again repairs the file. */
  corrupt: (path: string, at = 40): void => rewrite((content) => content.with(at, content[at]! ^ 1))(path),
}
