import { existsSync, readFileSync } from 'node:fs'
import test from 'ava'
import { progressText } from './progress.js'
import { ALWAYS_RUN, filesOfShard, isInShortRun, parseShard } from './sizes.js'
import { recordedTime } from './times.js'

const path = (name: string): string => `build/test/${name}.test.js`

test('the short run has quick files, new files and the chosen labs, which all exist', (t) => {
  const names = ['common/int64', 'not/recorded', 'integration/stack', 'integration/kernels']
  t.deepEqual(names.map(path).map(isInShortRun), [true, true, true, false])
  t.deepEqual(
    ALWAYS_RUN.filter((name) => !existsSync(`test/${name}.test.ts`)),
    [],
  )
})

test('shards have each file once, in any order of the files, and about the same CPU time', (t) => {
  const files = readFileSync('test/runner/times.tsv', 'utf8')
    .match(/^\S+\/\S+/gm)!
    .map(path)
  const shards = [1, 2, 3].map((number) => filesOfShard(files.reverse(), { number, count: 3 }))
  t.deepEqual(shards.flat().sort(), files.sort())
  const totals = shards.map((shard) => shard.reduce((sum, file) => sum + recordedTime(file).cpuS, 0))
  t.true(Math.max(...totals) < 1.01 * Math.min(...totals))
  t.deepEqual(['2/3', '0/3', '4/3', '3'].map(parseShard), [{ number: 2, count: 3 }, null, null, null])
})

test('progress is weighted by time, counts files that have not started, and names the running ones', (t) => {
  const files = ['integration/kernels', 'new/a', 'new/b'].map(path)
  const reports = [
    { file: files[0]!, isStarted: true, isFinished: true },
    { file: files[1]!, isStarted: true, isFinished: false },
    { file: 'sanitizer build', isStarted: false, isFinished: true },
  ]
  t.regex(progressText(files, reports), /^9\d%, 1 of 3 files; running new\/a$/)
})
