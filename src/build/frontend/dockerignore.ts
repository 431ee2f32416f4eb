import { fileText, readIgnoreFile } from '../../common/index.js'
import type { FrontendSources } from './contract.js'

/** The largest .dockerignore, in bytes. Its patterns are sent back to the client in the header of a request. */
const IGNORE_BYTES_MAX = 1024 * 1024

/** Patterns of a .dockerignore; null: there is none. */
export async function readIgnored(
  sources: FrontendSources,
  folder: string,
  path: string,
): Promise<readonly string[] | null> {
  const bytes = await sources.read(folder, path, IGNORE_BYTES_MAX)
  return bytes && readIgnoreFile(fileText(bytes))
}
