import { readBounded } from '../common/bounded-read.js'
import { Exit } from '../common/exit.js'
import { strictFileText } from '../common/file-text.js'
import { printable } from '../common/printable.js'

/** The kernel's usual limit for a program's arguments and environment together. */
const BYTES_MAX = 2 * 1024 * 1024

/** Reads the file of `--env-file` into KEY=VALUE strings. A bare KEY gets the caller's value, or is left out. */
export const envFile = (path: string): string[] => readPairs(path, 'env', process.env)

/** Reads the file of `--label-file` into KEY=VALUE strings. A bare KEY is a label without a value. */
export const labelFile = (path: string): string[] => readPairs(path, 'label', null)

function readPairs(path: string, kind: string, environment: NodeJS.ProcessEnv | null): string[] {
  const text = readText(path, kind)
  return text.split(text.includes('\n') ? /\r?\n/ : '\r').flatMap((full, i) => {
    const line = full.trimStart().replace(/\r$/, '')
    if (line === '' || line.startsWith('#')) return []
    const equals = line.indexOf('=')
    const key = equals < 0 ? line : line.slice(0, equals)
    const place = `${path}:${i + 1}`
    if (line.includes('\0')) throw new Exit(125, `invalid ${kind} file: ${place}: the line contains a NUL byte`)
    const why = keyProblem(key)
    if (why) throw new Exit(125, `invalid ${kind} file: ${printable(`${place}: ${why}`)}`)
    if (equals >= 0 || !environment) return [line]
    return Object.hasOwn(environment, key) ? [`${key}=${environment[key]}`] : []
  })
}

/** Only the first word is quoted, since the rest of the line may be a password. */
function keyProblem(key: string): string | null {
  if (key === '') return 'no name before "="'
  const [word = ''] = key.split(/\s/, 1)
  if (word === key) return null
  if (word === 'export') return 'the name contains whitespace: remove "export"'
  return `the name that begins with "${word.slice(0, 40)}" contains whitespace: write KEY=VALUE, without spaces before "="`
}

function readText(path: string, kind: string): string {
  const bytes = readBytes(path, kind)
  try {
    return strictFileText(bytes, path)
  } catch (caught) {
    throw new Exit(125, `invalid ${kind} file: ${(caught as Error).message}`)
  }
}

function readBytes(path: string, kind: string): Uint8Array {
  try {
    return readBounded(path, BYTES_MAX)
  } catch (caught) {
    const { code, message, syscall } = caught as NodeJS.ErrnoException
    if (!syscall) throw new Exit(125, `invalid ${kind} file: ${message}`)
    throw new Exit(125, `open ${path}: ${code === 'ENOENT' ? 'no such file or directory' : message}`)
  }
}
