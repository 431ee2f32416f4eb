import test from 'ava'
import { Reads } from '../../../src/raft/node-reads.js'

const RETRY_TICKS = 10

function setUp() {
  const reads = new Reads(7, 1, RETRY_TICKS)
  const sent: Uint8Array[] = []
  const done: string[] = []
  const request = (): void => reads.request(1, (context) => sent.push(context))
  return {
    reads,
    sent,
    ask(name: string): void {
      void reads.barrier().then(() => done.push(name))
      request()
    },
    timeOut(): void {
      reads.tick(RETRY_TICKS)
      request()
    },
    /** Returns the readers that have ended so far. */
    async answer(context: Uint8Array): Promise<string[]> {
      reads.handleReadStates([{ index: 5, context }])
      reads.applied(5)
      request()
      await Promise.resolve()
      return [...done]
    },
  }
}

test('an answer after the retry ends the reads that began before its round, and no later ones', async (t) => {
  const { reads, sent, ask, timeOut, answer } = setUp()
  ask('first')
  ask('second')
  timeOut()
  ask('third')
  timeOut()
  t.is(new Set(sent.map(String)).size, 3)
  t.deepEqual(await answer(sent[0]!), ['first'])
  t.deepEqual(await answer(sent[0]!), ['first'])
  t.deepEqual(await answer(sent[1]!), ['first', 'second'])
  t.deepEqual(await answer(sent[2]!), ['first', 'second', 'third'])
  t.is(sent.length, 3)
  t.is(reads.open, 0)
})

test('a lost round is repeated for its readers, and nothing is sent when none is left', async (t) => {
  const { sent, ask, timeOut, answer } = setUp()
  ask('first')
  timeOut()
  t.deepEqual(await answer(sent[1]!), ['first'])
  timeOut()
  t.is(sent.length, 2)
})

test('answers for another member, or for another start of this one, end no read', async (t) => {
  const { ask, answer } = setUp()
  ask('first')
  const contexts: Uint8Array[] = [new Uint8Array(3)]
  for (const other of [new Reads(8, 1, RETRY_TICKS), new Reads(7, 0, RETRY_TICKS), new Reads(7, 2, RETRY_TICKS)]) {
    void other.barrier()
    other.request(1, (context) => contexts.push(context))
  }
  for (const context of contexts) t.deepEqual(await answer(context), [])
})
