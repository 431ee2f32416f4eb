import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { fileTooLarge, readStreamBounded } from '../common/bounded-read.js'
import { fileText } from '../common/file-text.js'

/** The limit for answers, keys and passwords. The longest passwords are JSON service account keys of a few KiB. */
const BYTES_MAX = 64 * 1024

async function readUntil(isComplete: (text: string) => boolean): Promise<string> {
  let bytes = Buffer.alloc(0)
  for await (const chunk of process.stdin) {
    bytes = Buffer.concat([bytes, chunk as Buffer])
    if (isComplete(fileText(bytes))) break
    if (bytes.length > BYTES_MAX) throw fileTooLarge('stdin', BYTES_MAX)
  }
  process.stdin.pause()
  return fileText(bytes)
}

/** The parts of `process` that tell whether a person is present. */
interface Terminal {
  readonly stdin: { readonly isTTY?: boolean }
  readonly stderr: { readonly isTTY?: boolean }
  readonly env: Readonly<Record<string, string | undefined>>
}

/** Whether the command runs in a CI job, which some runners give a terminal that nobody watches. */
export const isCiJob = (env: Terminal['env'] = process.env): boolean => !/^(false|0)?$/i.test(env.CI ?? '')

/** Whether a person can see a question and answer it. */
export const isInteractive = ({ stdin, stderr, env }: Terminal = process): boolean =>
  Boolean(stdin.isTTY && stderr.isTTY) && !isCiJob(env)

/** Reads one line of standard input; "" at its end. */
export const readLine = async (): Promise<string> => (await readUntil((text) => text.includes('\n'))).split('\n')[0]!

/** Reads one line from a terminal; "" at its end. Standard input stays open, for another question or a container. */
export function readTerminalLine(): Promise<string> {
  const { stdin } = process
  if (stdin.readableEnded) return Promise.resolve('')
  return new Promise((resolve) => {
    let text = ''
    const finish = (line: string): void => {
      stdin.off('data', onData).off('end', onEnd).off('error', onEnd).pause()
      resolve(line)
    }
    const onEnd = (): void => finish('')
    const onData = (chunk: Buffer): void => {
      text += chunk.toString()
      if (text.includes('\n')) finish(text.split('\n')[0]!)
    }
    stdin.on('data', onData).on('end', onEnd).on('error', onEnd).resume()
  })
}

/** Whether this process is in the foreground of its terminal. A job in the background is stopped when it reads from there. */
export function isInForeground(): boolean {
  try {
    // proc_pid_stat(5): after the program's name, the third field is the process group, and the sixth that of the terminal.
    const fields =
      process.platform === 'linux'
        ? readFileSync('/proc/self/stat', 'utf8')
            .split(') ')
            .at(-1)!
            .split(' ')
            .filter((_, i) => i === 2 || i === 5)
        : execFileSync('ps', ['-o', 'pgid=', '-o', 'tpgid=', '-p', String(process.pid)], { encoding: 'utf8' })
            .trim()
            .split(/\s+/)
    return fields[0] === fields[1]
  } catch {
    // Without an answer, reading is not safe.
    return false
  }
}

/** What `swarm unlock-key` prints before the key, as far as it has been read. */
const KEY_INTRODUCTION = /^\s*(?:Successfully rotated|To unlock a swarm).*?(?:following key:\s*|$)/s

/** Reads a key from the first line that is not blank, or from the output of `swarm unlock-key`. */
export async function readKey(): Promise<string> {
  const fromKey = (read: string): string => read.replace(KEY_INTRODUCTION, '').trimStart()
  const text = await readUntil((read) => (process.stdin.isTTY ? read : fromKey(read)).includes('\n'))
  return fromKey(text).split('\n')[0]!.trim()
}

/** Reads the value of `--password-stdin`, without its line end. */
export const readPassword = async (): Promise<string> =>
  fileText(await readStreamBounded(process.stdin, BYTES_MAX, 'stdin')).replace(/\r?\n$/, '')

/**
 * Logs in with a password without the whitespace around it, as docker does. If that fails, the whitespace may be part
 * of the password, and it is tried as given.
 */
export async function withTrimmedPassword<T>(password: string, login: (password: string) => Promise<T>): Promise<T> {
  const trimmed = password.trim()
  if (trimmed === password) return login(password)
  return login(trimmed).catch(() => login(password))
}
