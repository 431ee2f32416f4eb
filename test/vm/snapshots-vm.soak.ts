// npm run soak -- snapshots-vm [KERNEL]: what standbys assume of btrfs, by default on the oldest supported kernel. A home finds
// each kind of write and takes no read for one, and the holes of a sparse file arrive as holes.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Machine } from './machine.js'
import { copyTools } from './tools.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-snapshots-'))
try {
  const tools = join(dir, 'tools')
  copyTools(tools, ['btrfs', 'mkfs.btrfs', 'fallocate'])
  const kernel = process.argv[2] ?? 'bullseye'
  const machine = await Machine.boot({ kernel, root: 'build', files: [tools], cpus: 2, memoryMb: 1024 })
  try {
    for (const part of ['setup', 'changes', 'holes'])
      process.stdout.write(`${await machine.ok(`./snapshots.sh ${part}`, 900)}\n`)
  } finally {
    await machine.close()
  }
} finally {
  rmSync(dir, { recursive: true })
}
