// Ports that change their service in a deploy, and static addresses, through the command-line clients.
import test from 'ava'
import { skip } from '../support/skip.js'
import { ComposeFolder } from './compose-kit.js'
import { docker, type LabHost, lab, ok, swarm, until, webImage } from './support.js'

const web = (image: string, name: string, port: string, more = ''): string => `  ${name}:
    image: ${image}
    init: true
    command: [sh, -c, 'mkdir -p /www && echo ${name} > /www/index.html && exec httpd -f -p 80 -h /www']
    ports: [${port}]
    deploy: {update_config: {monitor: 200ms}}
    ${more}
`

test.serial('two services swap their ports in one deploy; a stopped container keeps its static address', async (t) => {
  t.timeout(300_000)
  if (process.getuid?.() !== 0) return skip(t, 'a lab needs root')
  const l = await lab('iprt', '10.92.104', 1, 0)
  const [m1] = l.plan.hosts as [LabHost]
  const folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent' })
  try {
    const image = await webImage(l, m1)
    await swarm(l)
    const deploy = async (ofA: string, ofB: string): Promise<void> => {
      folder.write('stack.yaml', `services:\n${web(image, 'a', ofA)}${web(image, 'b', ofB, 'depends_on: [a]')}`)
      await folder.shoal('stack', 'deploy', '-c', 'stack.yaml', 's')
    }
    const serves = (name: string, port: number): Promise<unknown> =>
      until(`${name} serves port ${port}`, 60, async () => {
        const page = await l.inNetns(m1.netns, ['curl', '-fsS', '-m', '5', `http://${m1.address}:${port}/`])
        if (page.trim() !== name) throw new Error(`${page.trim()} does`)
        return true
      })
    await deploy('"18001:80"', '"18002:80"')
    await deploy('"18002:80"', '{published: 18001, target: 80, mode: host}')
    await serves('a', 18002)
    await serves('b', 18001)

    await ok(m1, 'network', 'create', '--subnet', '172.29.77.0/29', 'static')
    const start = ['run', '-d', '--init', '--network', 'static']
    await ok(m1, ...start, '--name', 'stopped', '--ip', '172.29.77.2', image, 'true')
    await ok(m1, 'wait', 'stopped')
    await ok(m1, 'create', '--name', 'created', '--network', 'static', '--ip', '172.29.77.3', image, 'true')
    const addressOfNext = async (): Promise<string> => {
      const id = await ok(m1, ...start, image, 'sleep', '300')
      return ok(m1, 'inspect', '-f', '{{.NetworkSettings.Networks.static.IPAddress}}', id)
    }
    for (const last of [4, 5, 6]) t.is(await addressOfNext(), `172.29.77.${last}`)
    t.regex((await docker(m1, [...start, image, 'true'])).stderr, /keep their static addresses, such as 172\.29\.77\./)
    await ok(m1, 'start', 'stopped')
    await ok(m1, 'rm', 'created')
    t.is(await addressOfNext(), '172.29.77.3')
  } finally {
    folder.remove()
    await l.down()
  }
})
