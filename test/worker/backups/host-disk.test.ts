import test from 'ava'
import type { MountEntry } from '../../../src/common/mount-table.js'
import { isOnHostDisk, sharesStorage } from '../../../src/worker/backups/host-disk.js'

/** Each line is "TARGET TYPE DEVICE ROOT". */
const table = (...lines: string[]): MountEntry[] =>
  lines.map((line) => {
    const [target = '', type = '', device = '', root = ''] = line.split(' ')
    return { target, type, device, root, source: '', isWritable: true, options: [] }
  })

test("a directory is on the host's disk if it has the root or data file system, or is in memory", (t) => {
  const mounts = table(
    '/ btrfs 0:30 /@',
    '/home btrfs 0:30 /@home',
    '/var/lib/shoal xfs 8:16 /',
    '/mnt/bound xfs 8:16 /backups',
    '/mnt/nfs autofs 0:40 /',
    '/mnt/nfs nfs4 0:41 /',
    '/mnt/usb ext4 8:32 /',
    '/tmp tmpfs 0:50 /',
  )
  const isOwn = (path: string): boolean =>
    sharesStorage(mounts, path, { own: ['/', '/var/lib/shoal'], isWholeFileSystem: true })
  for (const path of ['/mnt/backups', '/mnt/nfs2', '/home/b', '/var/lib/shoal/b', '/mnt/bound', '/tmp/b'])
    t.true(isOwn(path), path)
  for (const path of ['/mnt/nfs', '/mnt/nfs/shop', '/mnt/usb/b']) t.false(isOwn(path), path)
})

test("only a lab host's own directories are its disk", (t) => {
  const mounts = table('/ ext4 8:1 /', '/mnt ext4 8:1 /lab/m1/mnt', '/mnt/nfs ext4 8:1 /lab/shared/mnt/nfs')
  const isOwn = (path: string): boolean => sharesStorage(mounts, path, { own: ['/lab/m1'], isWholeFileSystem: false })
  t.deepEqual(['/mnt/backups', '/lab/m1/data/b', '/mnt/nfs/b', '/tmp/b'].map(isOwn), [true, true, false, false])
})

test('a directory need not exist, and a bucket is on no disk', async (t) => {
  t.true(await isOnHostDisk('/no-such-directory/backups/swarm', { dataRoot: '/' }))
  t.false(await isOnHostDisk('s3:https://s3.example.com/b', { dataRoot: '/' }))
})
