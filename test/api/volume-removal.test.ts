// The removal of a volume that has a home, while the agent removes the container of its last task.
import test from 'ava'
import { removeVolume } from '../../src/api/routes/volumes.js'
import { conflict } from '../../src/common/index.js'

/** A node whose only container uses the volume `db`. `during` names the call in which the agent begins to remove it. */
function node(status: string, during: 'managers' | 'lock') {
  const calls: string[] = []
  let users = ['c1']
  const container = { id: 'c1', config: { Labels: { 'com.docker.swarm.task.id': 't1' } }, state: { status } }
  const engine = {
    containers: {
      list: () => [container],
      remove: async () => {
        if (container.state.status === 'removing') throw conflict('removing', 'already in progress')
        users = []
      },
      wait: async () => {
        users = []
      },
    },
    volumes: {
      users: () => users,
      remove: async (name: string, options: { users?: (name: string) => string[] }) => {
        if (during === 'lock') users = []
        if ((options.users?.(name) ?? users).length > 0) throw conflict('volumeInUse', 'volume is in use')
        calls.push('data')
        return null
      },
    },
  }
  const removeHome = async () => {
    calls.push('home')
    if (during === 'managers') container.state.status = 'removing'
  }
  const modules = { engine, volumeHomes: { hasHome: () => true, removeHome } }
  return { calls, remove: () => removeVolume(modules as never, 'db', false) }
}

test('the data goes with the home, also if the agent begins to remove the ended task meanwhile', async (t) => {
  const { calls, remove } = node('exited', 'managers')
  await remove()
  t.deepEqual(calls, ['home', 'data'])
})

test('the data stays if the managers were not asked, also if its last container goes meanwhile', async (t) => {
  const { calls, remove } = node('removing', 'lock')
  await t.throwsAsync(remove, { message: /in use/ })
  t.deepEqual(calls, [])
})
