import test from 'ava'
import { Limiter } from '../../src/common/index.js'

/** Work that runs until it is released. */
function work(limiter: Limiter, begun: string[]) {
  return (name: string, share?: number, signal?: AbortSignal): { end: () => void; done: Promise<void> } => {
    let end = (): void => {}
    const ended = new Promise<void>((resolve) => {
      end = resolve
    })
    const done = limiter.run(
      async () => {
        begun.push(name)
        await ended
      },
      signal,
      share,
    )
    return { end, done }
  }
}
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

test('as many run at one time as there are places, where four small ones share one; nobody overtakes', async (t) => {
  const begun: string[] = []
  const run = work(new Limiter(2), begun)
  const large = run('large')
  const small = ['a', 'b', 'c', 'd'].map((name) => run(name, 1 / 4))
  const next = run('next large')
  const last = run('last', 1 / 4)
  await turn()
  t.deepEqual(begun, ['large', 'a', 'b', 'c', 'd'])
  small[0]!.end()
  await small[0]!.done
  t.is(begun.length, 5, 'a quarter is free, and the first in line needs a whole place')
  large.end()
  await large.done
  await turn()
  t.deepEqual(begun.slice(5), ['next large', 'last'])
  for (const w of [...small, next, last]) w.end()
  await Promise.all([...small, next, last].map((w) => w.done))
})

test('who gives up leaves the line, and lets those behind go on; a limit may change', async (t) => {
  const begun: string[] = []
  const limiter = new Limiter(1)
  const run = work(limiter, begun)
  const first = run('first', 1 / 2)
  const stop = new AbortController()
  const given = run('given up', 1, stop.signal)
  const behind = run('behind', 1 / 2)
  await turn()
  stop.abort(new Error('enough'))
  await t.throwsAsync(given.done, { message: 'enough' })
  await turn()
  t.deepEqual(begun, ['first', 'behind'])
  const more = run('more')
  limiter.limit = 3
  first.end()
  await first.done
  await turn()
  t.deepEqual(begun, ['first', 'behind', 'more'])
  behind.end()
  more.end()
  await Promise.all([behind.done, more.done])
})
