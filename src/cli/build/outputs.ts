import { existsSync, statSync } from 'node:fs'
import { pipeline } from 'node:stream/promises'
import { FileSend } from '#proto/buildkit'
import type { IncomingCall } from '../../buildkit/wire/call-server.js'
import { SEND_DIRECTORY } from '../../buildkit/wire/send-files.js'
import { namedFields } from '../../common/named-fields.js'
import { Exit } from '../command.js'
import { stageOutputFile } from '../output-file.js'
import { receiveDirectory } from './receive-directory.js'

/** One --output. */
export interface Output {
  /** The exporter's name for the engine. */
  readonly type: string
  readonly attributes: Readonly<Record<string, string>>
  /** Whether the image is pushed after the build. */
  readonly isPushed: boolean
  /** Receives what the engine sends; null if it sends nothing. */
  readonly take: ((call: IncomingCall) => Promise<void>) | null
  /** Replaces the file after the build has succeeded. The end of the call does not say whether it is complete. */
  readonly commit?: () => Promise<void>
  /** The directory to which the image is written as an OCI layout. */
  readonly layout?: string
  /** The file to which an archive is written; "-" is standard output. */
  readonly file?: string
}

/** Exporters that write one file. The others write to a directory or to the daemon's image store. */
const ARCHIVES = new Set(['tar', 'oci', 'docker'])

/** Parses an --output. @param text "DIR", "-", or fields such as "type=local,dest=DIR" */
export function readOutput(text: string): Output {
  const isPlain = !text.includes('=')
  const {
    type = '',
    dest,
    ...given
  } = isPlain ? { type: text === '-' ? 'tar' : 'local', dest: text } : namedFields('output', text)
  if (type === '') throw new Exit(1, `type is required for output: "${text}" has none`)
  const { push, ...attributes } = given as Record<string, string>
  if (type === 'registry') return { type: 'moby', attributes, isPushed: true, take: null }
  if (type === 'image' || (type === 'docker' && !dest))
    return { type: 'moby', attributes, isPushed: push === 'true', take: null }
  if (type === 'local') {
    if (!dest) throw new Exit(1, 'dest is required for local output')
    if (dest === '-') throw new Exit(1, 'dest cannot be stdout for local output')
    if (existsSync(dest) && !statSync(dest).isDirectory())
      throw new Exit(1, `destination directory "${dest}" is a file`)
    return { type, attributes, isPushed: false, take: (call) => receiveDirectory(call.as(SEND_DIRECTORY), dest) }
  }
  if (ARCHIVES.has(type)) {
    if (attributes.tar === 'false' && type !== 'tar') {
      if (!dest || dest === '-') throw new Exit(1, `dest is required for ${type} output: specify a directory`)
      return { type, attributes, isPushed: false, take: null, layout: dest }
    }
    if (!dest) throw new Exit(1, `dest is required for ${type} output`)
    if (dest === '-' && process.stdout.isTTY)
      throw new Exit(1, 'dest file is required for this output: refusing to write an archive to a terminal')
    if (dest !== '-' && existsSync(dest) && statSync(dest).isDirectory())
      throw new Exit(1, `destination file "${dest}" is a directory`)
    return { type, attributes, isPushed: false, ...archiveReceiver(dest), file: dest }
  }
  // Other exporters are passed on, as an engine may know more than this command.
  return { type, attributes: { ...attributes, ...(dest ? { dest } : {}) }, isPushed: false, take: null }
}

function archiveReceiver(dest: string): Pick<Output, 'take' | 'commit'> {
  if (dest === '-') return { take: (call) => pipeline(contentOf(call), process.stdout, { end: false }) }
  let staged: Promise<() => Promise<void>> | undefined
  return {
    async take(call) {
      staged = stageOutputFile(dest, contentOf(call))
      await staged
    },
    commit: async () => (await staged)?.(),
  }
}

async function* contentOf(call: IncomingCall): AsyncGenerator<Uint8Array> {
  for await (const messages of call.as(FileSend.DiffCopy)) for (const { data } of messages) yield data
}
