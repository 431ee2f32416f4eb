import { createRequire } from 'node:module'

/** One thing to make. Nothing is flushed to the disk. */
export type FileStep =
  /** With its parents; one that is there keeps its mode. */
  | { readonly folder: string; readonly mode: number }
  /** Written in place, also if it is there. */
  | { readonly file: string; readonly text: string; readonly mode?: number }
  /** One that is there stays as it is. */
  | { readonly link: string; readonly to: string }

interface NativeFiles {
  /** Four values a step: kind, path, text, mode. */
  writeFiles(steps: readonly (string | number)[]): Promise<void>
  readText(path: string): Promise<string>
  readKernelTexts(paths: readonly string[]): Promise<string[]>
}

let loaded: NativeFiles | null = null

/** Loads the addon at the first call. */
function native(): NativeFiles {
  loaded ??= createRequire(import.meta.url)('../../native/shoal.node') as NativeFiles
  return loaded
}

const [FOLDER, FILE, LINK] = [0, 1, 2]

/**
 * Creates directories, small files and symlinks in order, in one thread pool job; fs/promises needs three for a single
 * file. Rejects at the first step that fails, with errno's name as `code`.
 */
export function writeSmallFiles(steps: readonly FileStep[]): Promise<void> {
  const flat: (string | number)[] = []
  for (const s of steps)
    if ('folder' in s) flat.push(FOLDER!, s.folder, '', s.mode)
    else if ('file' in s) flat.push(FILE!, s.file, s.text, s.mode ?? 0o666)
    else flat.push(LINK!, s.link, s.to, 0)
  return native().writeFiles(flat)
}

/** Reads a small file in one thread pool job. */
export const readSmallFile = (path: string): Promise<string> => native().readText(path)

/**
 * Reads files of /proc and of cgroups in one thread pool job, so that a slow read does not hold the event loop. The
 * text is "" for an empty path, and for a controller or cgroup that does not exist (any more).
 */
export const readKernelFiles = (paths: readonly string[]): Promise<string[]> => native().readKernelTexts(paths)
