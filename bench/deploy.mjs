// npm run bench -- deploy [SERVICES]: the round trips of a deploy that changes nothing. Each service has its own image, a secret and a
// volume. A proxy delays each request, and notes after how many others it was sent. Opening a connection is not counted.
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { clock, docker, image, SHOAL, SHOALD, swarm, withLab } from './lib.mjs'

const count = Number(process.argv[2] ?? 20)
if (!Number.isInteger(count) || count < 1) throw new Error(`${process.argv[2]} is not a number of services`)
const DELAY_MS = 200

/** A request's round is one more than the highest that had been answered when it arrived. */
function countingProxy(socketPath, counts) {
  return createServer(async (incoming, outgoing) => {
    const round = counts.rounds + 1
    counts.requests++
    await clock.sleep(DELAY_MS)
    const { method, url: path, headers } = incoming
    const forwarded = request({ socketPath, method, path, headers }, (response) => {
      counts.rounds = Math.max(counts.rounds, round)
      response.pipe(outgoing.writeHead(response.statusCode, response.headers))
    })
    incoming.pipe(forwarded)
  })
}

await withLab({ name: 'bdeploy', subnet: '10.82.3', engine: SHOALD }, async (lab) => {
  const [host] = lab.plan.hosts
  await swarm(lab)
  const web = await image(lab, host)
  const service = (_, i) => {
    docker(host, 'tag', web, `${web}-${i}`)
    docker(host, 'push', '-q', `${web}-${i}`)
    const deploy = { update_config: { monitor: '1s' } }
    return [`s${i}`, { image: `${web}-${i}`, command: 'sleep 1d', secrets: ['token'], volumes: ['data:/data'], deploy }]
  }
  const services = Object.fromEntries(Array.from({ length: count }, service))
  const file = join(lab.plan.dir, 'stack.json')
  writeFileSync(file, JSON.stringify({ services, secrets: { token: { file } }, volumes: { data: {} } }))
  const deploy = (address) => promisify(execFile)(SHOAL, ['-H', address, 'stack', 'deploy', '-q', '-c', file, 'app'])
  await deploy(`unix://${host.socket}`)

  const counts = { requests: 0, rounds: 0 }
  const proxy = countingProxy(host.socket, counts).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  await deploy(`tcp://127.0.0.1:${proxy.address().port}`).finally(() => proxy.close())
  console.log(`an unchanged stack of ${count} services: ${counts.requests} requests in ${counts.rounds} round trips`)
})
