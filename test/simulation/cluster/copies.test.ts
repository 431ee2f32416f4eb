import test from 'ava'
import { parseSequence } from '../../integration/copies/sequence.js'
import { simulateBatch } from './copies/driver.js'

/** Sequences of the copies soak, by what they show. The seed 104 deploys one service with a group of two volumes. */
const SEQUENCES: Readonly<Record<string, string>> = {
  'a group keeps its data in a new swarm': '104, new swarm 1',
  'after a state from before a move, the remedy keeps all writes': '104, save state 0, move 1, older state 1',
  'a rebuild keeps the writes after the backup in a copy': '104, backup 1, rebuild with volumes 1, adopt copy by ID 1',
  "the adoption of a member's earlier group retires its present files":
    '64335, convert 70134, move 0, adopt copy by ID 9837',
}

for (const [title, text] of Object.entries(SEQUENCES))
  test.serial(title, async (t) => {
    const refused: string[] = []
    const count = (name: string, ok: boolean): void => {
      if (!ok) refused.push(name)
    }
    const [failure] = await simulateBatch([parseSequence(text)], { count })
    t.is(failure?.transcript.join('\n'), undefined)
    t.deepEqual(refused, [])
  })
