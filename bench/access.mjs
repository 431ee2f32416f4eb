// npm run bench -- access [SERVICES] [N]: what access control adds to a read. The same request, on an open connection, by root and by a viewer.
import { Agent, request } from 'node:http'
import { call, header, median, SHOALD, swarm, withLab } from './lib.mjs'

const count = Number(process.argv[2] ?? 20)
const n = Number(process.argv[3] ?? 500)

/** One connection, which stays open. The function returns the duration of a request in ms. */
function connection(socketPath) {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  return (method, path) =>
    new Promise((resolve, reject) => {
      const begun = performance.now()
      request({ agent, socketPath, method, path }, (response) => {
        if (response.statusCode >= 300) reject(new Error(`${method} ${path}: ${response.statusCode}`))
        response.resume().on('end', () => resolve(performance.now() - begun))
      })
        .on('error', reject)
        .end()
    })
}

header(`reads with ${count} services in the viewer's stack, medians of ${n} pairs in turn`)
await withLab({ name: 'baccess', subnet: '10.89.46', managers: 3, engine: SHOALD }, async (lab) => {
  await swarm(lab)
  const [leader, follower] = lab.plan.hosts
  const post = (path, body) => call(leader.socket, 'POST', path, { body })
  await post('/shoal/access/enable', { SSHOnly: true })
  await post('/shoal/users', { Name: 'ann', Role: 'viewer', Stacks: ['shop'] })
  for (let i = 0; i < count; i++)
    await post('/services/create', {
      Name: `shop_s${i}`,
      Labels: { 'com.docker.stack.namespace': 'shop' },
      // No node matches, so there are tasks and no containers.
      TaskTemplate: {
        ContainerSpec: { Image: `${lab.plan.registry}/web:1`, Env: ['A=1', 'B=2'] },
        Placement: { Constraints: ['node.labels.none==1'] },
      },
    })
  for (const [name, { socket }] of Object.entries({ leader, follower })) {
    const [root, viewer] = [connection(socket), connection(socket)]
    await viewer('POST', '/shoal/access/bind?user=ann')
    for (const path of ['/_ping', '/services/shop_s0', '/services', '/tasks']) {
      const pairs = []
      for (let i = 0; i < 2 * n; i++) pairs.push([await root('GET', path), await viewer('GET', path)])
      // The first half warms up.
      const [a, b] = [0, 1].map((side) => median(pairs.slice(n).map((pair) => pair[side])))
      const figures = `root ${a.toFixed(2)} ms   viewer ${b.toFixed(2)} ms   added ${(b - a).toFixed(2)} ms`
      console.log(`${`${name} GET ${path}`.padEnd(32)} ${figures}`)
    }
  }
})
