import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Cli } from '../../src/cli/command.js'
import { changeConfig } from '../../src/cli/config-file.js'
import { dockerContext, unsetContext } from '../../src/cli/context/current.js'
import { useContext } from '../../src/cli/context/index.js'
import { writeContext } from '../../src/cli/context/store.js'
import { contextName } from '../../src/cli/host.js'

test("a swarm's context becomes the current one only of shoal, and any other of both commands", (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'shoal-context-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  process.env.DOCKER_CONFIG = directory
  for (const name of ['DOCKER_HOST', 'SHOAL_HOST', 'DOCKER_CONTEXT']) delete process.env[name]
  writeContext({ Name: 'swarm', Metadata: { ShoalSwarmID: 'x' }, Endpoints: {} })
  writeContext({ Name: 'lab', Metadata: {}, Endpoints: {} })
  const use = (name: string): void => useContext({ out() {}, err() {} } as unknown as Cli, name)
  const current = (): string => `${contextName({})} ${dockerContext()}`

  use('swarm')
  t.is(current(), 'swarm default')
  changeConfig((config) => Object.assign(config, { currentContext: 'desktop' }))
  t.is(current(), 'swarm desktop')
  use('lab')
  t.is(current(), 'lab lab')
  use('swarm')
  process.env.DOCKER_CONTEXT = 'other'
  t.is(current(), 'other lab')
  delete process.env.DOCKER_CONTEXT
  unsetContext('swarm')
  t.is(current(), 'lab lab')
})
