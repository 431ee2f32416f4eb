// Runs sh scripts through a host's login shell, and explains the failures of ssh.
import { once } from 'node:events'
import { PassThrough, type Readable, type Writable } from 'node:stream'
import { shellWord } from '../../common/shell-word.js'
import { LoginOutputFilter } from '../login-output.js'
import { optionFlags } from '../ssh-address.js'
import type { SshClient } from '../ssh-client.js'
import { SshExitError } from '../ssh-control-master.js'
import { lastLines, shellCommand } from './ssh.js'

/** A script that runs on another host. */
export interface RemoteScript {
  readonly stdin: Writable
  readonly stdout: Readable
  /** Resolves when the script has succeeded. Rejects with the end of its standard error, or with a remedy for ssh. */
  readonly done: Promise<void>
  /** Returns what the host's login scripts have printed to standard output. */
  loginOutput(): string
}

/** The line that precedes a script's output on both streams. */
const STARTED = 'shoal: script started'
/** The exit status for ssh's own errors. */
const SSH_FAILED = 255

/** Starts a script. Its text is visible in the process lists of both machines, so secrets go to its standard input. */
export function startScript(client: SshClient, loginOptions: readonly string[], script: string): RemoteScript {
  const stdin = new PassThrough()
  const stdout = new PassThrough()
  const login = new LoginOutputFilter(new RegExp(`${STARTED}\n`))
  const run = async (): Promise<void> => {
    const command = shellCommand(`echo ${STARTED}; echo ${STARTED} >&2\n${script}`)
    const ssh = await client.openSession(command, { loginOptions })
    let stderr = ''
    ssh.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr += text
    })
    ssh.stdout.on('data', (chunk: Buffer) => stdout.write(login.filter(chunk)))
    // If the script does not read its input, its exit status says why.
    stdin.pipe(ssh.stdin.on('error', () => {}))
    const [status, signal] = await once(ssh, 'close')
    const how: string = signal ?? `status ${status}`
    if (!login.hasStarted) {
      // The server has run a forced command instead, or the login has failed. cloud-init's names the right user.
      if (status !== 0) throw new SshExitError(how, `${stderr}\n${login.skipped}`.trim())
      stdout.write(login.skipped)
    }
    if (status === SSH_FAILED) throw new ConnectionLostError(client)
    if (status !== 0) throw new Error(lastLines(stderr.split(STARTED).at(-1)!) || `a command exited with ${how}`)
  }
  const done = run()
    .catch((e: NodeJS.ErrnoException) => {
      if (e.code === 'ENOENT') throw new Error("ssh not found in PATH: install OpenSSH's client")
      throw e instanceof SshExitError ? new Error(loginFailureText(e, client)) : e
    })
    .finally(() => stdout.end())
  // The caller may read the output before it awaits the result.
  done.catch(() => {})
  return { stdin, stdout, done, loginOutput: () => login.skipped }
}

/** The connection ended while a script ran, so its result is unknown. */
export class ConnectionLostError extends Error {
  constructor(client: SshClient) {
    super(`the SSH connection was lost: check that "ssh ${typedArguments(client)}" works`)
  }
}

/** The message for a failed login, with its remedy. */
function loginFailureText({ output, message }: SshExitError, client: SshClient): string {
  const args = typedArguments(client)
  const changed = /Host key for (\S+) has changed/.exec(output)?.[1]
  if (changed)
    return `the host key has changed: if you have reinstalled the host, remove the old one with "ssh-keygen -R ${shellWord(changed)}"`
  if (/Host key verification failed/.test(output))
    return `the host key is unknown or has changed: verify it with "ssh ${args}"`
  // ssh has no address for a connection through a proxy.
  if (/UNKNOWN port 65535/.test(output))
    return `${lastLines(output)}\nThe connection through the jump host or ProxyCommand failed: check that "ssh ${args}" works`
  if (/Permission denied \(/.test(output))
    return `SSH accepts none of your keys: run "ssh-copy-id ${args}", or ssh-add if the key has a passphrase`
  const text = lastLines(output)
  if (!/^ssh: (connect to host|Could not resolve)/m.test(output)) return text || message
  const limit = /Connection refused/.test(output) ? '. With "ufw limit ssh" on the host, wait 30 seconds' : ''
  return `${text}: check the address, and that "ssh ${args}" works, or leave out a host that is lost${limit}`
}

/** The arguments with which the user reaches the host by ssh or ssh-copy-id. */
function typedArguments({ address: { user, host, port }, options }: SshClient): string {
  const words = [...optionFlags(options), ...(port ? ['-p', port] : []), user ? `${user}@${host}` : host]
  return words.map(shellWord).join(' ')
}
