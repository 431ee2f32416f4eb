// The numbered writes of the workloads' clients. Each is a line of one file in a volume's directory.
import type { Inode } from './file-system.js'

const FILE = 'writes'

/** Returns false if there is no such directory, or no space. */
export function appendWrite(directory: Inode | null | undefined, id: number, name = FILE): boolean {
  if (!directory) return false
  try {
    const file = directory.entries!.get(name) ?? directory.create(name, 'file')
    file.write(Buffer.concat([file.data, Buffer.from(`${id}\n`)]))
    return true
  } catch (error) {
    if (!(error as NodeJS.ErrnoException).code) throw error
    return false
  }
}

export const writesIn = (directory: Inode | null | undefined): number[] => writesInFile(directory, FILE)

export const writesInFile = (directory: Inode | null | undefined, name: string): number[] =>
  directory?.entries?.get(name)?.data.toString().split('\n').slice(0, -1).map(Number) ?? []
