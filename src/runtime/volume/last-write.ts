// Finds when the files of a volume were last changed.
import { lstat, opendir } from 'node:fs/promises'
import { join } from 'node:path'

/** How many files are looked at, so that the answer takes seconds at most. */
const FILES_MAX = 50_000

export interface LastWrite {
  /** In ms since 1970. */
  readonly timeMs: number
  /** False if there are more files than were looked at, so that a later write is possible. */
  readonly isComplete: boolean
}

/** Returns the newest modification time in a directory, without following the links below it. */
export async function lastWriteIn(root: string, filesMax = FILES_MAX): Promise<LastWrite> {
  let [timeMs, count] = [(await lstat(`${root}/.`)).mtimeMs, 0]
  const directories = [root]
  // The application may remove files meanwhile.
  for (const directory of directories)
    for await (const entry of await opendir(directory).catch(() => [])) {
      if (++count > filesMax) return { timeMs, isComplete: false }
      const path = join(directory, entry.name)
      timeMs = Math.max(timeMs, (await lstat(path).catch(() => null))?.mtimeMs ?? 0)
      if (entry.isDirectory()) directories.push(path)
    }
  return { timeMs, isComplete: true }
}
