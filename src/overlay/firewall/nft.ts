import { execFile } from 'node:child_process'
import { programPath } from '../find-program.js'
import type { NetNative } from '../native.js'
import { commandLines, tableBatch } from './table-batch.js'
import type { SetSpecs } from './table-model.js'

/** The most characters of a command that an error quotes. */
const QUOTED_LENGTH = 200
const NFT_TIMEOUT_MS = 60_000
const MAX_OUTPUT_BYTES = 256 << 20

/** Implements `NetNative.netNft`. */
export async function runNft(
  addon: Pick<NetNative, 'netNftSend'>,
  netns: string | null,
  text: string,
  sets?: SetSpecs,
): Promise<string> {
  const batch = tableBatch(text, sets)
  if (!batch) return runProgram(netns, text)
  try {
    await addon.netNftSend(netns, batch)
    return ''
  } catch (e) {
    const { code, stage = '' } = e as { code: string; stage?: string }
    const command = commandLines(text)[Number(/^message (\d+)$/.exec(stage)?.[1]) - 1]
    if (command === undefined) throw e
    throw nftError(`the kernel refused the nftables command "${command.slice(0, QUOTED_LENGTH)}": ${code}`, code, netns)
  }
}

const nftError = (message: string, code: string, netns: string | null): Error =>
  Object.assign(new Error(message), { code, syscall: 'nft', path: netns ?? '' })

/** nft reports the kernel's errors only as text. */
const ERRORS = { ENOENT: 'No such file or directory', EEXIST: 'File exists', EPERM: 'Operation not permitted' }

async function runProgram(netns: string | null, text: string): Promise<string> {
  const nft = await programPath('nft')
  if (nft === null) {
    const remedy = 'install it (apt install nftables, or dnf install nftables)'
    throw nftError(`"${text.slice(0, QUOTED_LENGTH)}" needs the program nft: ${remedy}`, 'ENOSYS', netns)
  }
  // nft refuses a socket as its input, and that is what Node.js gives a child process.
  const command = [...(netns === null ? [] : ['nsenter', `--net=${netns}`]), nft, '-f', '-']
  const options = { env: { ...process.env, LC_ALL: 'C' }, timeout: NFT_TIMEOUT_MS, maxBuffer: MAX_OUTPUT_BYTES }
  return new Promise((resolve, reject) => {
    const child = execFile('/bin/sh', ['-c', 'cat | "$@"', 'sh', ...command], options, (error, stdout, stderr) => {
      if (!error) return resolve(stdout)
      const code = Object.entries(ERRORS).find(([, words]) => stderr.includes(words))?.[0] ?? 'EINVAL'
      reject(nftError(`nft failed: ${stderr.trim() || error.message}`, code, netns))
    })
    child.stdin?.on('error', () => {}) // the exit status reports why it stopped reading
    child.stdin?.end(`${text}\n`)
  })
}
