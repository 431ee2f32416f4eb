import test from 'ava'
import { isLocalDirectory } from '../../../src/worker/backups/local-directory.js'

test('only a directory on a known local file system is local', async (t) => {
  t.true(await isLocalDirectory('/dev/shm'))
  for (const url of ['/proc', '/dev/null/missing', 's3:https://s3.example.com/b'])
    t.false(await isLocalDirectory(url), url)
})
