// Signs with GnuPG.
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/**
 * @typedef {object} Signer
 * @property {string} fingerprint
 * @property {Buffer} publicKey in the binary format, which every version of apt reads
 * @property {(content: string | Buffer) => Buffer} clearSign
 * @property {(content: string | Buffer) => Buffer} detachSign
 */

/**
 * `key` is a file with a secret key, or names one in the user's keyring. It is tested, so that a key that cannot sign
 * fails before anything is built or written.
 * @returns {Signer}
 */
export function openSigner(key) {
  const isFile = statSync(key, { throwIfNoEntry: false })?.isFile() ?? false
  const home = isFile ? ['--homedir', temporaryKeyring()] : []
  const gpg = (args, input) => execFileSync('gpg', [...home, '--batch', ...args], { input, stdio: 'pipe' })
  const attempt = (problem, args, input) => {
    try {
      return gpg(args, input)
    } catch (e) {
      throw new Error(`--key ${key}: ${problem} (${String(e.stderr).trim().split('\n').at(-1)})`)
    }
  }
  const remedy = 'specify the fingerprint of a key in `gpg --list-secret-keys`, or a file of `gpg --export-secret-keys`'
  if (isFile) attempt(`not an OpenPGP key: ${remedy}`, ['--import', key])
  const list = attempt(`no such file or key: ${remedy}`, ['--with-colons', '-K', '--', ...(isFile ? [] : [key])])
  const fingerprints = [...String(list).matchAll(/^sec:.*\nfpr:+(\w+):/gm)].map((m) => m[1])
  if (fingerprints.length !== 1) throw new Error(`--key ${key}: found ${fingerprints.length} secret keys: ${remedy}`)
  const [fingerprint] = fingerprints
  const sign = (mode) => (content) =>
    attempt('failed to sign', ['--local-user', fingerprint, '--digest-algo', 'SHA512', '--armor', mode], content)
  const detachSign = sign('--detach-sign')
  detachSign('')
  const publicKey = gpg(['--no-armor', '--export-options', 'export-minimal', '--export', fingerprint])
  return { fingerprint, publicKey, clearSign: sign('--clearsign'), detachSign }
}

function temporaryKeyring() {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-keyring-'))
  process.on('exit', () => {
    spawnSync('gpgconf', ['--homedir', dir, '--kill', 'gpg-agent'])
    rmSync(dir, { recursive: true, force: true })
  })
  return dir
}
