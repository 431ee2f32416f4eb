// What `protect`, the plan and `shoal check` say about a project's updates, and whether that is what happens.
import test from 'ava'
import type { CheckJson, ChecklistJson } from '../../../../src/common/api/checklist.js'
import { WEBHOOK_URL } from '../model/receiver.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import { publishImages } from './containers.js'
import { composeFile, type Project, REPOSITORY } from './project.js'

const PRIVILEGED = { more: { privileged: true } }
/** A schedule with tabs, since command lines are split at spaces. */
const EVERY_MINUTE = '*\t*\t*\t*\t*'
const LEFT_OUT = /a rehearsal leaves out service shop_agent, since it has access to its node/

const filesOf = (services: Project['services']) => ({
  'compose.yaml': composeFile({ name: 'shop', services }),
  'token.txt': 'token',
})

async function updatesCheck(project: Checkout): Promise<CheckJson> {
  const { Checks } = JSON.parse((await project.run('check shop --json')).stdout) as ChecklistJson
  return Checks.find(({ ID }) => ID === 'updates')!
}

test.serial('a privileged sidecar is left out and named, and no schedule updates it', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const publish = (tag: string, release: string) =>
      sim.registry.publish(`${REPOSITORY}:${tag}`, { files: { '/etc/app/release': release } })
    const releaseOf = (service: string) => sim.containers(service)[0]?.files.read('/etc/app/release')
    for (const tag of ['1', '2']) publish(tag, 'a')
    const project = new Checkout(
      sim,
      'shop',
      filesOf({ db: { mounts: ['db:/db'], secret: true }, agent: { tag: '2', ...PRIVILEGED } }),
    )
    for (const command of [`protect --rehearse --size 256M --updates ${EVERY_MINUTE} --min-age 0`, 'deploy']) {
      const output = await project.succeed(command)
      t.regex(output, /^Updates can be rehearsed, and one that fails is undone with its data$/m)
      t.regex(output, LEFT_OUT)
    }
    t.regex((await updatesCheck(project)).Findings[0]!.Cause, LEFT_OUT)
    await project.succeed(`alert add ops --webhook ${WEBHOOK_URL}`)

    const started: string[] = []
    sim.containerStarted.on(({ service }) => void started.push(service))
    for (const tag of ['1', '2']) publish(tag, 'b')
    const causes = (kind: string): string[] =>
      sim.receiver.notifications.flatMap((n) => (n.kind === kind && n.status === 'firing' ? n.cause : []))
    await sim.until('the database is updated', () => causes('image_updated').length > 0, 600_000)
    t.deepEqual([releaseOf('shop_db'), releaseOf('shop_agent')], ['b', 'a'])
    t.regex(causes('image_available').join('\n'), /^has a newer image in its registry: \S+app:2 \(\w+\)$/)

    t.regex(
      await project.succeed('deploy --pull'),
      /passed on the copy.*^Not verified: shop_agent: the copy leaves it out/ms,
    )
    t.is(releaseOf('shop_agent'), 'b')
    t.deepEqual(
      [...new Set(started.filter((name) => name.includes('rehearsal')).map((name) => name.split('_')[1]))],
      ['db'],
    )
  }),
)

test.serial('all three say that no update will run, and a start that outlasts the hold is announced in time', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const project = new Checkout(sim, 'shop', filesOf({ db: { mounts: ['db:/db'], ...PRIVILEGED } }))
    const obstacle = /cannot be rehearsed on a copy, but .*:\s+service shop_db has access/
    await project.succeed('gateway enable')
    t.regex(
      await project.succeed(
        'protect --size 256M --no-rehearse --updates weekly --domain db=shop.internal:80 --hold 10s',
      ),
      obstacle,
    )
    t.regex(await project.succeed('deploy'), obstacle)
    const { Result, Findings } = await updatesCheck(project)
    t.is(Result, 'failed')
    t.true(Findings.some(({ Cause }) => obstacle.test(Cause)))
    t.true(Findings.some(({ Cause }) => /no scheduled update runs/.test(Cause)))

    project.write(filesOf({ db: { mounts: ['db:/db'] } }))
    t.regex(await project.succeed('deploy'), /^Updates can be rehearsed.*\n {2}a rehearsal verifies shop_db$/m)
    t.deepEqual((await project.succeed('protect')).match(/protect --(check-path|max-error-rate) [^`]+/g), [
      'protect --check-path db=/PATH',
      'protect --max-error-rate db=5%',
    ])
    t.is((await updatesCheck(project)).Result, 'passed')

    sim.programs.push(({ files }) => (files.read('/VERSION') === '2' ? { startMs: 30_000 } : undefined))
    project.write(filesOf({ db: { mounts: ['db:/db'], tag: '2' } }))
    t.regex(
      await project.succeed('deploy --rehearse'),
      /^Warning: .* requests are held for only 10 ?s.*Stopped the services/ms,
    )
    const { Remedy } = (await updatesCheck(project)).Findings[0]!
    await project.succeed(/`shoal (protect --hold \d+s)`/.exec(Remedy)![1]!)
    await project.succeed('deploy')
    t.is((await updatesCheck(project)).Result, 'passed')
  }),
)
