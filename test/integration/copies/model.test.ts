import test from 'ava'
import type { Failure } from './batch.js'
import { CLUSTER_ACTIONS } from './cluster-actions.js'
import { commandWords, remediesIn } from './command.js'
import { VolumeModel } from './model.js'
import { generateBatch, isClusterStep, parseSequence, type Sequence, sequenceText } from './sequence.js'
import { shrink } from './shrink.js'
import { STACK_ACTIONS } from './stack-actions.js'

/** A volume with the writes 1, 2 and 3, at one, two and three seconds. */
function written(): VolumeModel {
  const model = new VolumeModel()
  for (const id of [1, 2, 3]) model.acknowledge(id, model.current, id * 1000)
  return model
}

test('a task needs every acknowledged write, and no other', (t) => {
  const model = written()
  t.deepEqual(model.missingAtStart([]), [1, 2, 3])
  model.acknowledge(5, [1, 2, 3, 4, 5], 5000)
  t.deepEqual(model.missingInTask([1, 3, 5]), [2])
})

test('after a restore, the later writes have to be in a copy until that is pruned', (t) => {
  const model = written()
  model.replace([[1]])
  t.deepEqual(model.missingInTask([]), [1])
  t.deepEqual(model.lost([[1]]), [2, 3])
  t.deepEqual(model.lost([[1], [1, 2, 3]]), [])
  model.prune([1, 2, 3])
  t.deepEqual(model.lost([]), [1])
})

test('until the next write, a task may have started on the replaced data, but may not run on it', (t) => {
  const model = written()
  model.replace([[]])
  model.acknowledge(4, [4], 4000)
  model.replace([[1, 2, 3]])
  t.deepEqual(model.missingAtStart([4]), [])
  t.deepEqual(model.missingInTask([4]), [1, 2, 3])
  model.acknowledge(5, [1, 2, 3, 5], 5000)
  t.deepEqual(model.missingAtStart([4]), [1, 2, 3, 5])
})

test('a failover may lose only the writes after its bound, which the old home keeps', (t) => {
  const model = written()
  model.failOver(2500)
  t.deepEqual(model.missingInTask([1]), [2])
  t.deepEqual(model.missingInTask([1, 2]), [])
  t.deepEqual(model.lost([[1, 2]]), [3])
})

test('a removal deletes the current data, and not the retired copies', (t) => {
  const model = written()
  model.replace([[1]])
  model.remove()
  t.deepEqual(model.missingAtStart([]), [])
  t.deepEqual(model.lost([]), [2, 3])
})

test('a remedy announces a loss only in its own clause', (t) => {
  const remedies = remediesIn(
    'see `shoal info`; use it with `shoal volume adopt --retired --copy 7 db w1`, or start empty with `shoal volume abandon db`',
  )
  t.deepEqual(
    remedies.map(({ command, announcesLoss }) => [commandWords(command).join(' '), announcesLoss]),
    [
      ['volume adopt --retired --copy=7 db w1', false],
      ['volume abandon db', true],
    ],
  )
})

test('a seed fixes a batch, whose sequences share their cluster steps, and every action is drawn', (t) => {
  const drawn = new Set<string>()
  for (let seed = 1; seed <= 30; seed++) {
    const batch = generateBatch(seed, 5)
    t.deepEqual(generateBatch(seed, 5).map(sequenceText).map(parseSequence), batch)
    for (const { steps } of batch) {
      t.deepEqual(steps.filter(isClusterStep), batch[0]!.steps.filter(isClusterStep))
      for (const { action } of steps) drawn.add(action)
    }
  }
  t.deepEqual([...drawn].sort(), Object.keys({ ...STACK_ACTIONS, ...CLUSTER_ACTIONS }).sort())
  t.throws(() => parseSequence('7, jump 1'), { message: /^invalid step "jump 1": give one of deploy, / })
})

test('shrinking keeps only the steps that the same check needs to fail', async (t) => {
  const failureOf = (sequence: Sequence): Failure | null => {
    const text = sequenceText(sequence)
    const check = /convert 2.*restore 7/.test(text) ? 'task-data' : 'recovery'
    return text.includes('new swarm') ? { check, sequence, message: '', transcript: [] } : null
  }
  const sequence = parseSequence('9, move 1, convert 2, host failure 3, backup 4, new swarm 5, prune 6, restore 7')
  const shrunk = await shrink(failureOf(sequence)!, async (batch) => {
    for (const { steps } of batch) t.deepEqual(steps.filter(isClusterStep), batch[0]!.steps.filter(isClusterStep))
    return batch.map(failureOf)
  })
  t.is(sequenceText(shrunk.sequence), '9, convert 2, new swarm 5, restore 7')
})
