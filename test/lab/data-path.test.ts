import { once } from 'node:events'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import test from 'ava'
import type { Lab } from '../../src/lab/lab.js'
import type { LabPlan } from '../../src/lab/plan.js'
import { formSwarm } from '../../src/lab/swarm.js'
import { temporaryDir } from '../worker/support.js'

test("a lab's swarm has VXLAN also on a public subnet, unless its file says otherwise", async (t) => {
  const socket = join(await temporaryDir(t), 'shoal.sock')
  const requests: unknown[] = []
  const server = createServer(async (request, response) => {
    response.setHeader('Content-Type', 'application/json')
    if (request.method === 'GET') return void response.end('{"Swarm":{"LocalNodeState":"inactive"}}')
    requests.push(await json(request))
    response.writeHead(409).end('{"message":"enough"}')
  })
  await once(server.listen(socket), 'listening')
  t.teardown(() => void server.close())
  for (const dataPath of [undefined, 'wireguard']) {
    const plan = {
      dataPath,
      hosts: [{ name: 'm1', role: 'manager', address: '192.0.2.11', socket }],
    } as unknown as LabPlan
    const lab = { plan, isResponsive: () => true } as unknown as Lab
    await t.throwsAsync(
      formSwarm(lab, plan, () => {}),
      { message: /enough/ },
    )
  }
  t.like(requests, [{ DataPath: 'vxlan' }, { DataPath: 'wireguard' }])
})
