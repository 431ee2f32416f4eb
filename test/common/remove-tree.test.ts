import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import test from 'ava'
import { removeTree, UNLINKS_MAX } from '../../src/common/remove-tree.js'

test('a tree is removed with few jobs of the thread pool at a time, and no link is followed', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'remove-tree-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const [tree, kept] = [join(dir, 'tree'), join(dir, 'kept')]
  for (const path of [join(tree, 'a/b'), join(kept, 'c')]) mkdirSync(path, { recursive: true })
  for (let i = 0; i < 300; i++) writeFileSync(join(tree, 'a', String(i)), '')
  writeFileSync(Buffer.concat([Buffer.from(`${tree}/`), Buffer.from([0xff])]), '')
  for (const link of [join(tree, 'link'), join(dir, 'link')]) symlinkSync(kept, link)

  const jobs = (): number => process.getActiveResourcesInfo().filter((kind) => kind.startsWith('FSReq')).length
  const otherJobs = jobs()
  let [jobsMax, isDone] = [0, false]
  const removal = removeTree(tree).finally(() => {
    isDone = true
  })
  for (; !isDone; await setImmediate()) jobsMax = Math.max(jobsMax, jobs() - otherJobs)
  await removal
  t.true(jobsMax > 0 && jobsMax <= UNLINKS_MAX, `${jobsMax} jobs`)
  t.false(existsSync(tree))

  await removeTree(tree)
  await removeTree(join(dir, 'link'))
  t.deepEqual(readdirSync(dir, { recursive: true }), ['kept', 'kept/c'])
})
