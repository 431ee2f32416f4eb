import test from 'ava'
import { Changes, LATE_START_MS } from './changes.js'

test('an effect is known unless a command on the same object overlaps, or has just failed', async (t) => {
  let nowMs = 0
  const changes = new Changes(() => nowMs++)
  const run = (object: string) => changes.observe([object], async () => object)
  const fail = (message: string) => t.throwsAsync(changes.observe(['a'], () => Promise.reject(new Error(message))))
  t.deepEqual(await Promise.all([run('a'), run('a'), run('b')]), [null, null, 'b'])
  await fail('the deploy was superseded by another')
  t.is(await run('a'), 'a')
  await fail('no leader')
  t.is(await run('a'), null)
  nowMs += LATE_START_MS
  t.is(await run('a'), 'a')
})
