import test from 'ava'
import { Poller } from '../../src/cli/polling.js'
import { waitForMove } from '../../src/cli/volume/move.js'
import { FakeClock } from '../manager/support/fake-clock.js'

const [w1, w2] = [
  { NodeID: 'n1', Hostname: 'w1' },
  { NodeID: 'n2', Hostname: 'w2' },
]
const switched = (...copies: object[]) => ({
  ...{ Name: 'data', Home: w2, Generation: 2, Move: null, LastMove: { ID: 'move', Error: '' } },
  Copies: [{ ...w1, State: 'active', Generation: 1 }, ...copies],
})
const staged = { ...w2, State: 'staged', Generation: 1 }

/** What the command prints, or its error, if the daemon gives these responses and then repeats the last. */
async function outputOf(...responses: object[]): Promise<string> {
  const clock = new FakeClock()
  const get = async <T>(): Promise<T> => (responses.length > 1 ? responses.shift() : responses[0]) as T
  let output = ''
  const print = (line: string): void => {
    output += line
  }
  const move = { ID: 'move', Volumes: ['data'], Source: w1, Target: w2 }
  waitForMove(new Poller({ get }, () => {}, clock), move, print).catch((e: Error) => print(`error: ${e.message}`))
  await clock.advance(70_000)
  return output
}

test('a move succeeds once the target has made its copy the volume', async (t) => {
  const active = { ...w2, State: 'active', Generation: 2 }
  t.regex(await outputOf(switched(staged), switched(staged), switched(active)), /^moved and verified/)
})

test('a move fails if the target keeps its copy staged', async (t) => {
  const error = /^error: data was copied to w2, its new home, but that node has not put it to use/
  t.regex(await outputOf(switched(staged)), error)
  t.regex(await outputOf(switched(staged, { ...w2, State: 'active', Generation: 0 })), error)
})
