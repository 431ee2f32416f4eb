// Which ports of a project are open, and how a domain replaces one.
import { rmSync } from 'node:fs'
import test, { type ExecutionContext } from 'ava'
import type { ChecklistJson } from '../../../../src/common/api/checklist.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages } from './containers.js'
import { composeFile, type Project, REPOSITORY } from './project.js'

type Script = (t: ExecutionContext, sim: Simulation, project: Checkout) => Promise<void>

function testWith(services: Project['services'], title: string, script: Script): void {
  test.serial(title, (t) =>
    simulate({ hosts: ['m1'] }, (sim) => {
      publishImages(sim)
      return script(t, sim, new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) }))
    }),
  )
}

const ports = (sim: Simulation, name: string): string[] =>
  (sim.view().byName('service', `shop_${name}`)!.spec!.endpoint?.ports ?? []).map(
    ({ hostIp, publishedPort }) => `${hostIp}:${publishedPort}`,
  )
const gatewayState = async (project: Checkout): Promise<string> =>
  (await project.run('gateway ls --format {{.State}}')).stdout.trim()

testWith(
  { db: { more: { ports: ['5432:5432'] } } },
  "a database's port is local, and an open one fails the check and stops a deploy until the project chooses",
  async (t, sim, project) => {
    const check = async (): Promise<string> =>
      (JSON.parse((await project.run('check --json')).stdout) as ChecklistJson).Checks.find(({ ID }) => ID === 'ports')!
        .Result
    t.regex(await project.succeed('deploy'), /Port 5432 of db is only on 127.0.0.1/)
    t.deepEqual([ports(sim, 'db'), await check()], [['127.0.0.1:5432'], 'passed'])
    // This is what an earlier release has deployed.
    await project.succeed('service update --publish-rm 5432 shop_db')
    await project.succeed('service update --publish-add 5432:5432 shop_db')
    t.is(await check(), 'failed')
    const { status, stderr } = await project.run('deploy')
    t.is(status, 1)
    t.regex(stderr, /"shoal protect --open-port db=5432".*"shoal protect --local-port db=5432"/)
    await project.succeed('protect --open-port db=5432')
    await project.succeed('deploy')
    t.deepEqual([ports(sim, 'db'), await check()], [[':5432'], 'unknown'])
  },
)

const override = (services: object) => ({ 'compose.override.yaml': JSON.stringify({ services }) })

testWith({ web: { port: 80 } }, 'a new port that only the override file adds is local', async (t, sim, project) => {
  const mail = { image: `${REPOSITORY}:1`, restart: 'always', ports: ['8025:8025'] }
  project.write(override({ web: { ports: ['80:80', '9229:9229', '8080:80', '9000:9000'] }, mail }))
  await project.succeed('protect --close-port web=9000')
  t.regex(await project.succeed('deploy'), /Port 8025 of mail is only on 127.0.0.1, since only compose.override.yaml/)
  t.deepEqual(ports(sim, 'web').sort(), ['127.0.0.1:8080', '127.0.0.1:9229', ':80'])
  await project.succeed('protect --open-port mail=8025')
  await project.succeed('deploy')
  t.deepEqual(ports(sim, 'mail'), [':8025'])

  rmSync(`${project.directory}/compose.shoal.yaml`)
  await project.succeed('deploy --allow-missing compose.shoal.yaml')
  t.deepEqual(ports(sim, 'mail'), [':8025'], 'an open port stays')
  t.true(ports(sim, 'web').includes('127.0.0.1:9000'))
})

testWith({ web: {}, db: {} }, "a deployer's override file needs no grant for its ports", async (t, sim, project) => {
  await project.succeed('access enable --ssh-only')
  await project.succeed('user create ann --role deployer --stack shop')
  project.write(override({ web: { ports: ['9229:9229'] }, db: { ports: ['5432:5432'] } }))
  t.regex(await project.succeed('deploy', { user: 'ann' }), /Port 9229 of web is not published, since only compose/)
  t.deepEqual([ports(sim, 'web'), ports(sim, 'db')], [[], []])
})

testWith({ web: {} }, 'a takeover leaves the ports of the override file open', async (t, sim, project) => {
  project.write(override({ web: { ports: ['8080:80'] } }))
  await project.succeed('compose up -d')
  t.is((await project.succeed('deploy')).match(/^Project shop/gm)!.length, 1)
  t.deepEqual(ports(sim, 'web'), [':8080'])
})

testWith(
  { web: { port: 80 } },
  'one deploy hands port 80 over, and a failed one takes it back',
  async (t, sim, project) => {
    await project.succeed('deploy')
    t.regex(await project.succeed('gateway enable'), /starts when shop_web hands over port 80/)
    await project.succeed('status')
    await project.succeed('protect --domain web=shop.internal')
    const broken = composeFile({ name: 'shop', services: { web: { port: 80, more: { environment: { BAD: '1' } } } } })
    project.write({ 'compose.yaml': broken })
    sim.programs.unshift(({ env }) => (env.includes('BAD=1') ? { runMs: 1, exitCode: 3 } : undefined))
    t.is((await project.run('deploy')).status, 1)
    t.deepEqual([ports(sim, 'web'), await gatewayState(project)], [[':80'], ''])
    project.write({ 'compose.yaml': composeFile({ name: 'shop', services: { web: { port: 80 } } }) })
    await project.succeed('deploy')
    t.deepEqual([ports(sim, 'web'), await gatewayState(project)], [[], 'serving'])
  },
)

testWith(
  { db: { mounts: ['db:/db'] }, web: { port: 8080, dependsOn: 'db' } },
  'a port stays open until the gateway has its domain, with a certificate and a hold',
  async (t, sim, project) => {
    await project.succeed('deploy')
    await project.succeed('gateway enable')
    await project.succeed('protect --domain web=shop.example.com')
    const { status, stderr } = await project.run('deploy')
    t.is(status, 1)
    t.regex(stderr, /cannot serve shop.example.com: the gateway has no ACME account/)
    t.deepEqual(ports(sim, 'web'), [':8080'])

    await project.succeed('protect --domain web=shop.internal --size 1G')
    const deploy = project.start('deploy')
    const volumes = () => sim.view().list('volume')
    await sim.until('the conversion begins', () => volumes().some(({ move }) => move), 120_000)
    const { certificate, routes } = sim.view().get('domain', 'shop.internal')!
    t.true(certificate !== null && routes[0]!.holdLimitMs > 0)
    t.deepEqual(ports(sim, 'web'), [':8080'])
    t.is((await deploy.ended).status, 0)
    t.deepEqual(ports(sim, 'web'), [])
    await project.succeed('gateway disable')
    await project.succeed('deploy')
    t.deepEqual(ports(sim, 'web'), [])
  },
)

testWith(
  { web: { more: { ports: ['80:8080'] } } },
  "each mistake about the gateway's port gets the remedy that helps",
  async (t, _, project) => {
    await project.succeed('gateway enable')
    t.regex((await project.run('deploy')).stderr, /in use by the gateway: .*shoal protect --domain SERVICE=NAME/)
    const { stderr } = await project.run('protect --domain web=shop.internal:3000')
    t.regex(stderr, /does not seem to have port 3000.* use 8080/)
    t.notRegex(stderr, /--close-port/)
    t.regex((await project.run('deploy')).stderr, /let the service's domain lead to port 8080/)
    await project.succeed('protect --domain web=shop.internal')
    await project.succeed('deploy')
  },
)
