import { NodeState, NodeStatus } from '#proto'
import { ShoalError } from '../../../src/common/index.js'
import { locateSourceForPhase } from '../../../src/manager/volumes/locate-source.js'
import { type Change, down, home, node } from '../support/state.js'
import { testTable } from '../support/table.js'

/** The node with the data, or the kind of the error. */
const locate: Change = (tx) => {
  try {
    return locateSourceForPhase(tx, 'db').node?.id
  } catch (caught) {
    return ShoalError.from(caught).kind
  }
}

testTable('after an election a phase waits for the home, and fails only if that is down', [home('db', 'w1')], locate, {
  ready: ['w1'],
  'not reported yet': [
    'unavailable',
    node('w1', () => ({ status: NodeStatus.create({ state: NodeState.NODE_UNKNOWN }) })),
  ],
  down: ['conflict', down('w1')],
})
