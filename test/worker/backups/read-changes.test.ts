import test from 'ava'
import { READ_PATHS_MAX } from '../../../src/worker/backups/options.js'
import { withPath } from '../../../src/worker/backups/read-changes.js'

const cover = (paths: string[]): string[] => paths.reduce<string[]>(withPath, [])

test('a directory stands for its files, but not for names that begin like it', (t) => {
  t.deepEqual(cover(['/d/a/1', '/d/a', '/d/a/2', '/d/ab', '/e/caf\ufffd/1']), ['/d/a', '/d/ab', '/e'])
})

test('too many files are replaced by their directory', (t) => {
  const many = (dir: string): string[] => Array.from({ length: 3 * READ_PATHS_MAX }, (_, i) => `${dir}/${i}`)
  t.deepEqual(cover(['/d/db', ...many('/d/uploads/12')]), ['/d/db', '/d/uploads/12'])
  t.deepEqual(cover(many('')), ['/'])
})
