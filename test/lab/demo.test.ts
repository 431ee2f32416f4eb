import { closeSync } from 'node:fs'
import test from 'ava'
import { demoPlan } from '../../src/lab/demo.js'
import { listenOnMachine } from '../../src/lab/publish.js'

test("the demonstration's lab is one of lab up --swarm, with its page on a free port of the machine", async (t) => {
  const options = { name: 'start', subnet: '10.79.77' }
  const plan = await demoPlan(options)
  t.like(plan, { isolated: true, swarm: true, publish: [{ address: '127.0.0.1', labPort: 8080 }] })
  const page = plan.publish![0]!
  t.not(page.port, 8080, "the manual's labs publish it")
  const socket = await listenOnMachine(page)
  t.teardown(() => closeSync(socket))
  t.not((await demoPlan(options)).publish![0]!.port, page.port)
})
