import { readBounded, readStreamBounded } from '../../common/bounded-read.js'
import { Exit } from '../command.js'

/** The size limit that managers have for a secret or config. */
export const payloadBytesMax = (kind: string): number => (kind === 'secret' ? 500 : 1000) * 1024

/** The contents of a file, or of standard input for "-", in base64. */
export async function content(file: string, kind: string): Promise<string> {
  const max = payloadBytesMax(kind)
  try {
    return (file === '-' ? await readStreamBounded(process.stdin, max, 'stdin') : readBounded(file, max)).toString(
      'base64',
    )
  } catch (e) {
    const { code, message } = e as NodeJS.ErrnoException
    if (code === 'fileTooLarge')
      throw new Exit(1, `${kind} data must be larger than 0 and less than ${max} bytes: ${message}`)
    throw new Exit(
      1,
      `${kind === 'config' ? `Error reading content from "${file}": ` : ''}error reading from ${file}: ${code === 'ENOENT' ? `open ${file}: no such file or directory` : message}`,
    )
  }
}
