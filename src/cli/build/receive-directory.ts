import {
  closeSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeSync,
} from 'node:fs'
import { chmod } from 'node:fs/promises'
import { type FileStat, Packet, PacketType } from '#proto/buildkit'
import type { DuplexCall } from '../../buildkit/wire/duplex-call.js'
import { kindOf, permissionsOf } from '../../buildkit/wire/file-mode.js'
import { rawPath } from '../../buildkit/wire/file-stat.js'
import { Exit } from '../command.js'
import { removeTemporary, temporaryBeside } from '../temporary-files.js'

/** Matches a path with an empty part, "." or "..", or with a NUL, which no name can have. */
const UNSAFE_PATH = /(?:^|\/)\.{0,2}(?:\/|$)|\0/

const nameOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')

/**
 * Receives a build's files into a local directory. The user need not be root, so owners are not set and devices are
 * skipped. Existing files stay, unless a new one has the same name.
 */
export async function receiveDirectory(call: DuplexCall<Packet, Packet>, root: string): Promise<void> {
  mkdirSync(root, { recursive: true })
  const files: (FileStat | null)[] = []
  const directories: FileStat[] = []
  const links: FileStat[] = []
  const open = new Map<number, { readonly fd: number; readonly temporary: Buffer }>()
  let waiting = 0
  let isListed = false
  const take = (stat: FileStat): void => {
    const name = nameOf(stat.path)
    if (UNSAFE_PATH.test(name)) throw new Exit(1, `the daemon sent a path outside the output directory: ${name}`)
    const path = rawPath(root, name)
    const kind = kindOf(stat.mode)
    const existing = lstatSync(path, { throwIfNoEntry: false })
    // An existing link is removed, so that nothing is written through it. A file stays until the new one is complete.
    const stays = kind === 'folder' ? existing?.isDirectory() : kind === 'file' && existing?.isFile()
    if (existing && !stays) rmSync(path, { recursive: true })
    files.push(null)
    if (kind === 'folder') {
      if (!existing?.isDirectory()) mkdirSync(path)
      directories.push(stat)
    } else if (kind === 'link') {
      symlinkSync(Buffer.from(stat.link), path)
      setTime(path, stat)
    } else if (kind === 'file' && stat.link.length > 0) {
      if (UNSAFE_PATH.test(nameOf(stat.link)))
        throw new Exit(1, `the daemon sent a hard link to a path outside the output directory: ${name}`)
      links.push(stat)
    } else if (kind === 'file') {
      files[files.length - 1] = stat
      waiting++
      void call.send(Packet.create({ type: PacketType.REQUEST, id: files.length - 1 }))
    }
  }
  const write = async (id: number, data: Uint8Array): Promise<void> => {
    const stat = files[id]
    if (!stat) throw new Exit(1, `the daemon sent data for file ${id}, which was not requested`)
    const path = rawPath(root, nameOf(stat.path))
    const temporary = open.get(id)?.temporary ?? temporaryBeside(path)
    const fd = open.get(id)?.fd ?? openSync(temporary, 'wx', 0o600)
    open.set(id, { fd, temporary })
    for (let at = 0; at < data.length;) at += writeSync(fd, data, at)
    if (data.length > 0) return
    closeSync(fd)
    renameSync(temporary, path)
    removeTemporary(temporary)
    open.delete(id)
    files[id] = null
    waiting--
    await chmod(path, permissionsOf(stat.mode))
    setTime(path, stat)
  }
  for await (const packets of call) {
    for (const { type, stat, id, data } of packets) {
      if (type === PacketType.ERROR) throw new Exit(1, `error from sender: ${Buffer.from(data).toString()}`)
      if (type === PacketType.STAT && stat) take(stat)
      else if (type === PacketType.STAT) isListed = true
      else if (type === PacketType.DATA) await write(id, data)
      else if (type === PacketType.END) return
    }
    if (!isListed || waiting > 0) continue
    isListed = false
    for (const link of links) {
      const path = rawPath(root, nameOf(link.path))
      rmSync(path, { force: true })
      linkSync(rawPath(root, nameOf(link.link)), path)
    }
    // Set directory times last, the deepest first, since writing into a directory changes its mtime.
    for (const stat of directories.reverse()) {
      const path = rawPath(root, nameOf(stat.path))
      await chmod(path, permissionsOf(stat.mode))
      setTime(path, stat)
    }
    await call.send(Packet.create({ type: PacketType.END }))
  }
}

const setTime = (path: Buffer, { modified }: FileStat): void => lutimesSync(path, modified / 1e9, modified / 1e9)
