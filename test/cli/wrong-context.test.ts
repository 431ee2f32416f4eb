import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { writeContext } from '../../src/cli/context/store.js'
import { withContextRemedy } from '../../src/cli/context/wrong-context.js'

test("another engine's advice to make a swarm gives way to the context of the user's swarm", (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'shoal-context-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  process.env.DOCKER_CONFIG = directory
  for (const name of ['DOCKER_HOST', 'SHOAL_HOST', 'DOCKER_CONTEXT']) delete process.env[name]
  const error = new Error('This node is not a swarm manager. Use "shoal swarm init"')
  t.is(withContextRemedy(error, {}), error.message)

  writeContext({ Name: 'production', Metadata: { ShoalSwarmID: 'x' }, Endpoints: {} })
  t.is(
    withContextRemedy(error, {}),
    'This node is not a swarm manager.\nThe current context is "default". To use your swarm, run: shoal context use production',
  )
  t.is(withContextRemedy(error, { host: 'tcp://other' }), error.message)
  t.is(withContextRemedy(new Error('no such service'), {}), 'no such service')
  process.env.DOCKER_CONTEXT = 'production'
  t.is(withContextRemedy(error, {}), error.message)
})
