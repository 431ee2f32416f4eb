import type { BigIntStats } from 'node:fs'
import { FileStat } from '#proto/buildkit'
import { goMode } from './file-mode.js'

/**
 * The path of a file below `root`. Names are bytes, each as one character, since file systems have names that are not
 * UTF-8.
 */
export const rawPath = (root: string, name: string): Buffer =>
  Buffer.concat([Buffer.from(root), Buffer.from(`/${name}`, 'latin1')])

/** An entry on the wire. `link`: a symlink's target, or the earlier entry of a hard link. */
export const fileStat = (path: string, s: BigIntStats, link: Uint8Array): FileStat =>
  FileStat.create({
    path: Buffer.from(path, 'latin1'),
    mode: goMode(Number(s.mode)),
    uid: Number(s.uid),
    gid: Number(s.gid),
    size: s.isFile() && link.length === 0 ? Number(s.size) : 0,
    modified: Number(s.mtimeNs),
    link,
    // The reverse of Linux's makedev(3).
    deviceMajor: Number((s.rdev >> 8n) & 0xfffn),
    deviceMinor: Number((s.rdev & 0xffn) | ((s.rdev >> 12n) & 0xfff00n)),
  })
