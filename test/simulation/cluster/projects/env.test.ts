// Projects whose variables are stored in the cluster (docs/reference/env.md).
import { DeployRequest, ProjectManifest, ProjectRequest } from '#proto'
import { checkEnvVersion } from '../../../../src/manager/deploys/env/deploy.js'
import { WEBHOOK_URL } from '../model/receiver.js'
import { Checkout } from '../operator/checkout.js'
import type { Simulation } from '../simulation.js'
import { composeFile, type Project, REPOSITORY } from './project.js'
import { testOn } from './test-on.js'

const SERVICES: Project['services'] = {
  web: { more: { env_file: '.env' } },
  db: { mounts: ['db:/db'], more: { environment: { DB_PASSWORD: `\${PASSWORD:?}` } } },
}
const ENV = 'PASSWORD=hunter2\nBANNER=welcome\n'

const checkout = (sim: Simulation, laptop: string, files: Record<string, string> = {}, services = SERVICES): Checkout =>
  new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }), ...files }, sim.laptop(laptop))
const envOf = (sim: Simulation, service: string): string[] =>
  sim.service(service)!.spec!.task!.container!.env.toSorted()
const refusal = async (project: Checkout, line: string, options = {}): Promise<string> => {
  const { status, stderr } = await project.run(line, options)
  return status === 1 ? stderr : `exit status ${status}`
}
const due = async (project: Checkout): Promise<string | undefined> =>
  /a deploy is due for ([\w ,]+)/.exec((await project.run('status')).stdout)?.[1]

testOn('m1', "stored variables are each deploy's .env, and take effect with the next one", async (t, sim) => {
  const ann = checkout(sim, 'ann', { '.env': ENV })
  const ci = checkout(sim, 'ci')
  await ann.succeed('env import .env')
  t.is(await due(ann), undefined)
  await ci.succeed('deploy')
  t.deepEqual(envOf(sim, 'shop_web'), ['BANNER=welcome', 'PASSWORD=hunter2'])

  await ci.succeed('env set BANNER=$sale NEW=1')
  t.deepEqual([envOf(sim, 'shop_web').length, await due(ci)], [2, 'BANNER and NEW'])
  t.regex((await ci.run('stack status shop')).stdout, /a deploy is due/)
  t.regex(await ci.succeed('env ls'), /BANNER +deploy due.*\nPASSWORD +stored/s)
  await ci.succeed('deploy db')
  t.is(await due(ci), 'BANNER and NEW', 'web does not have them yet')

  ann.write({ '.env': 'PASSWORD=laptop\nDEBUG=1\nCOMPOSE_PROFILES=x', 'old.env': 'PASSWORD=old', 'tag.env': 'TAG=1' })
  t.regex(await ann.succeed('deploy'), /3 stored in the cluster.*local .env is ignored, except .*not have its DEBUG/s)
  t.deepEqual(envOf(sim, 'shop_web'), ['BANNER=$sale', 'NEW=1', 'PASSWORD=hunter2'])
  t.deepEqual([envOf(sim, 'shop_db'), await due(ci)], [['DB_PASSWORD=hunter2'], undefined])
  t.regex(await refusal(ann, 'deploy --env-file old.env'), /different values of PASSWORD.*env import old.env/)
  await ann.succeed('deploy --dry-run --env-file tag.env')
  t.regex(
    await ann.succeed('deploy --dry-run', { env: { PASSWORD: 'x' } }),
    /shell overrides PASSWORD.*shop_db +Update/s,
  )

  await ci.succeed('env unset NEW')
  t.is(await due(ci), 'NEW')
  await ci.succeed('deploy')
  t.deepEqual(envOf(sim, 'shop_web'), ['BANNER=$sale', 'PASSWORD=hunter2'])

  const rollback = await ci.succeed('stack rollback shop 1')
  t.deepEqual(rollback.match(/differs from the stored variables in [^.]*/g), [
    'differs from the stored variables in BANNER',
  ])
  t.deepEqual([envOf(sim, 'shop_web')[0], await due(ci)], ['BANNER=welcome', 'BANNER'])
  t.is(await ci.succeed('env get BANNER'), '$sale\n')
  await ci.succeed('env set BANNER=welcome')
  t.is(await due(ci), undefined)

  await ci.succeed('env set PASSWORD=second')
  await ci.succeed('deploy db')
  await ci.succeed('env set PASSWORD=hunter2')
  t.is(await due(ci), 'PASSWORD', 'db has the other value')

  for (const line of ['compose ps', 'compose restart web', 'protect --backup daily']) await ci.succeed(line)
  t.regex(await ci.succeed('stack rm --volumes shop'), /Keeping the stored variables of stack shop/)
  t.deepEqual([await ci.succeed('env ls -q'), await due(ci)], ['BANNER\nPASSWORD\n', undefined])
  await ci.succeed('env unset --all --force')
  await ann.succeed('deploy')
  t.deepEqual(envOf(sim, 'shop_db'), ['DB_PASSWORD=laptop'])
})

testOn('m1', "a first set keeps the project's other values, or is refused", async (t, sim) => {
  const ann = checkout(sim, 'ann', { '.env': ENV })
  await ann.succeed('deploy')
  const bob = checkout(sim, 'bob')
  t.regex(
    await refusal(bob, 'env set NEW=1'),
    /had PASSWORD from .env, which would be lost: first run `shoal env import/,
  )
  t.regex(await refusal(bob, 'env set PASSWORD=1'), /have the variables of .env, which would be lost/)
  bob.write({ '.env': 'PASSWORD=hunter2', 'some.env': 'BANNER=1' })
  t.regex(await refusal(bob, 'env set NEW=1'), /have BANNER, which the local .env lacks/)
  t.regex(await refusal(bob, 'env import some.env'), /had PASSWORD from .env/)
  bob.write({ '.env': 'PASSWORD=laptop\nBANNER=welcome' })
  t.regex(await refusal(bob, 'env set NEW=1'), /may not have the deployed values of PASSWORD:/)
  t.deepEqual(sim.view().list('stackEnv'), [])

  t.regex(await ann.succeed('env set BANNER=sale'), /^Imported PASSWORD from the local .env\nSet BANNER/)
  t.is(await due(ann), 'BANNER')
  await bob.succeed('deploy')
  t.deepEqual(envOf(sim, 'shop_web'), ['BANNER=sale', 'PASSWORD=hunter2'])
  t.regex(await bob.succeed('stack rollback shop 1'), /revision 1 differs from the stored variables in BANNER\./)
})

testOn('m1', "a laptop's .env replaces no stored value unasked", async (t, sim) => {
  const [ann, bob] = [
    checkout(sim, 'ann', { '.env': ENV }),
    checkout(sim, 'bob', { '.env': 'PASSWORD=dev\nDEBUG=1\n' }),
  ]
  await ann.succeed('env import')
  await ann.succeed('env import')
  for (const line of ['env import', 'env import .env'])
    t.regex(await refusal(bob, line), /would replace the stored values of PASSWORD in stack shop.*--force/)
  t.is((await bob.run('env get')).stdout, 'BANNER=welcome\nPASSWORD=hunter2\n')
  await bob.succeed('env import --force')
  t.is((await bob.run('env get PASSWORD')).stdout, 'dev\n')
})

testOn('m1', "a laptop's .env reaches no image and no mounted directory", async (t, sim) => {
  const mounted = checkout(sim, 'ann', { '.env': ENV }, { web: { mounts: ['.:/app:ro'] } })
  await mounted.succeed('env import .env')
  await mounted.succeed('deploy --dry-run')
  await mounted.succeed('env set PASSWORD=rotated')
  t.regex(await refusal(mounted, 'deploy'), /web would get the local .env as \/app\/.env.* in PASSWORD\. .*env import/)

  const built = checkout(sim, 'bob', { '.env': ENV, 'src/a': '' }, { web: { more: { build: '.' } } })
  const from = `FROM ${REPOSITORY}:1\n`
  for (const line of ['COPY . /app', 'add --chown=1 ["src", "./.e*", "/"]', 'RUN --mount=target=/src true']) {
    built.write({ Dockerfile: from + line })
    t.regex(await refusal(built, 'deploy --dry-run'), /local .env in its image.*add the line ".env" to/, line)
  }
  built.write({ Dockerfile: `${from}COPY src .\nCOPY --from=0 . .\nRUN --mount=type=cache,target=/c true` })
  await built.succeed('deploy --dry-run')
  built.write({ Dockerfile: `${from}COPY . .`, '.dockerignore': '.env' })
  await built.succeed('deploy --dry-run')
})

testOn('m1', 'a deploy that has not read the present variables never starts', async (t, sim) => {
  const [ann, bob] = [checkout(sim, 'ann', { '.env': ENV }), checkout(sim, 'bob')]
  await ann.succeed('deploy')
  for (const change of ['env import .env', 'env set PASSWORD=second']) {
    let changed: Promise<string> | undefined
    const onRequest = (request: string): unknown => {
      if (/^POST .*\/deployments$/.test(request)) changed ??= ann.succeed(change)
      return changed
    }
    t.regex(await ann.succeed('deploy', { onRequest }), /changed meanwhile, so the deploy is planned again/)
  }
  t.deepEqual([envOf(sim, 'shop_db'), await due(bob)], [['DB_PASSWORD=second'], undefined])

  // A request without a version has read no variables.
  const project = ProjectRequest.create({ manifest: ProjectManifest.create(), checkout: '{}' })
  t.throws(() => checkEnvVersion(sim.view(), DeployRequest.create({ stack: 'shop', project })), {
    message: /has not read the present stored variables of stack shop: run it again/,
  })
})

testOn('m1', 'a deployer deploys without .env, and no other user or log gets a value', async (t, sim) => {
  const admin = checkout(sim, 'ann', { '.env': ENV })
  const clone = checkout(sim, 'ci')
  await admin.succeed('access enable --ssh-only')
  for (const user of [
    'ci --role deployer --stack shop',
    'blog --role deployer --stack blog',
    'eve --role viewer --stack shop',
  ])
    await admin.succeed(`user create ${user}`)
  await admin.succeed(`alert add ops --webhook ${WEBHOOK_URL}`)
  await admin.succeed('env import')
  await clone.succeed('deploy', { user: 'ci' })
  await clone.succeed('env set PASSWORD=hunter3', { user: 'ci' })
  await sim.until('the alert is sent', () => sim.receiver.notifications.some(({ kind }) => kind === 'env_pending'))
  const printed = [await clone.succeed('deploy', { user: 'ci' }), JSON.stringify(sim.receiver.notifications)]
  for (const user of ['blog', 'eve'])
    for (const line of ['env get PASSWORD', 'env ls', 'env set A=1', 'deploy', 'deploy -p blog --copy-of shop'])
      t.regex(await refusal(clone, line, { user }), new RegExp(`user ${user} `), line)
  t.regex(await clone.succeed('compose ps', { user: 'eve' }), /shop_web/)
  for (const line of ['service inspect shop_web shop_db', 'stack history shop --format json', 'timeline --json'])
    printed.push(await clone.succeed(line, { user: 'eve' }))
  for (const line of ['audit', 'timeline --json', 'stack history shop', 'status --json', 'check']) {
    const { stdout, stderr } = await admin.run(line)
    printed.push(stdout + stderr)
  }
  t.regex(printed.join(), /stack env update .*--set PASSWORD/)
  t.notRegex(printed.join() + JSON.stringify(sim.view().list('projectRecord')), /hunter/)
})

testOn('m1 w1', 'each stack has its own variables, and only --copy-of copies them', async (t, sim) => {
  const ann = checkout(sim, 'ann', { '.env': `${ENV}MAIL_KEY=live` })
  const ci = checkout(sim, 'ci')
  const stacks = (): string[] =>
    sim
      .view()
      .list('stackEnv')
      .map(({ id }) => id)
  await ann.succeed('env import .env')
  await ci.succeed('protect --size 256M --no-rehearse')
  await ci.succeed('deploy')
  t.regex((await ci.run('deploy -p other')).stderr, /required variable PASSWORD/)

  await ci.succeed('env set -p staging BANNER=test')
  await ci.succeed('deploy -p staging --copy-of shop')
  t.deepEqual(envOf(sim, 'staging_web'), ['BANNER=test', 'MAIL_KEY=live', 'PASSWORD=hunter2'])
  await ci.succeed('env -p staging unset MAIL_KEY')
  await ci.succeed('env set PASSWORD=second')
  await ci.succeed('deploy -p staging')
  t.deepEqual(envOf(sim, 'staging_web'), ['BANNER=test', 'PASSWORD=hunter2'])
  await ci.succeed('deploy -p staging --copy-of shop')
  t.deepEqual(envOf(sim, 'staging_web'), ['BANNER=test', 'PASSWORD=second'])
  await ci.succeed('stack rm --volumes staging')

  const seen = new Set<string>()
  sim.onCommit(() => {
    for (const stack of stacks()) seen.add(stack)
  })
  t.regex(await ci.succeed('deploy --rehearse'), /Rehearse the new revision on a sealed copy/)
  t.deepEqual(envOf(sim, 'shop_web'), ['BANNER=welcome', 'MAIL_KEY=live', 'PASSWORD=second'])
  t.deepEqual([[...seen], await due(ci)], [['shop'], undefined])
})
