// Checkouts with real git deploy through the leader's pure functions.
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { Caller, Deployment, DeploymentState, DeployRequest, ProjectDeployment, ProjectManifest } from '#proto'
import { Exit } from '../../../src/cli/command.js'
import { checkoutOrigin } from '../../../src/cli/deploy/checkout-origin.js'
import { gitState } from '../../../src/cli/deploy/git.js'
import {
  confirmMissingCommits,
  describeHistory,
  findMissingCommits,
  withMissingCommits,
  withSameCommit,
} from '../../../src/cli/deploy/stale-checkout.js'
import { StackBusy } from '../../../src/cli/stack/deployment.js'
import type { CheckoutJson, PlanJson } from '../../../src/common/api/project-plan.js'
import { systemClock } from '../../../src/common/index.js'
import {
  requireComparedCommits,
  withCheckoutChanges,
} from '../../../src/manager/deploys/projects/deployed-checkouts.js'
import type { ProjectPlan } from '../../../src/manager/deploys/projects/plan.js'
import { restoredManifest, updateRecord } from '../../../src/manager/deploys/projects/record.js'
import { createStore } from '../../../src/manager/store/index.js'
import { EMPTY_CHECKOUT } from '../../manager/deploys/projects/plan-input.js'
import * as s from '../../manager/support/state.js'

/** The repository "ann" with the commit of minute 0, its clone "bob", and the project's record. */
class Team {
  readonly top = mkdtempSync(join(tmpdir(), 'shoal-stale-'))
  readonly tx = createStore({ clock: systemClock }).dryRun()

  constructor(t: ExecutionContext) {
    t.teardown(() => rmSync(this.top, { recursive: true }))
    s.cluster()(this.tx)
    this.git('', 'init -b main ann')
    this.commit('ann', 0)
    this.git('', 'clone ann bob')
  }

  git(user: string, line: string, minute = 0): string {
    const env = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: '1', GIT_COMMITTER_DATE: `${1.8e9 + 60 * minute} +0000` }
    const args = ['-c', 'user.name=test', '-c', 'user.email=test@example.com', ...line.split(' ')]
    return execFileSync('git', args, { cwd: join(this.top, user), env, encoding: 'utf8', stdio: 'pipe' }).trim()
  }

  /** Returns the short ID of a new commit. */
  commit(user: string, minute: number): string {
    writeFileSync(join(this.top, user, `${user}.txt`), String(minute))
    this.git(user, 'add .')
    this.git(user, `commit -m ${minute}`, minute)
    return this.git(user, 'rev-parse --short=12 HEAD')
  }

  /** Plans as the command does: first without the checkout's history, and then with it. */
  plan(user: string): {
    lines: string[]
    confirm: (ask?: () => Promise<boolean>) => Promise<void>
    accept: () => ProjectManifest
  } {
    const directory = join(this.top, user)
    const local = { directory, ...gitState(directory) }
    const { origin } = checkoutOrigin(directory)
    const manifest = ProjectManifest.create({
      gitCommit: local.GitCommit ?? '',
      gitDirty: local.GitDirty ?? false,
      origins: [origin],
    })
    const request = DeployRequest.create({ stack: 'shop', caller: Caller.create({ user }) })
    const bare = {
      json: {} as PlanJson,
      deployment: ProjectDeployment.create({ manifest }),
      takeover: null,
      phaseNeeds: {},
    }
    const ask = (checkout: CheckoutJson): ProjectPlan => withCheckoutChanges({ view: this.tx, request, checkout }, bare)
    const { json } = ask({ ...EMPTY_CHECKOUT, Origin: origin })
    const missing = findMissingCommits(local, json.DeployedCommits!)
    const checkout = { ...EMPTY_CHECKOUT, Origin: origin, ...describeHistory(local, json) }
    return {
      lines: missing.map(({ line }) => line),
      confirm: (answer) => confirmMissingCommits(missing, answer ?? null),
      accept: () => {
        requireComparedCommits(ask(checkout), checkout)
        return ask(checkout).deployment!.manifest!
      },
    }
  }

  deploy(user: string): ProjectManifest {
    const manifest = this.plan(user).accept()
    updateRecord(this.tx, 'shop', { manifest, author: user })
    return manifest
  }

  /** Returns the plan's lines, whether a terminal asks, and whether the deploy is refused without one. */
  async outcome(user: string): Promise<string[]> {
    const { lines, confirm } = this.plan(user)
    const fails = (ask?: () => Promise<boolean>): Promise<boolean> =>
      confirm(ask).then(
        () => false,
        () => true,
      )
    return [...lines, ...((await fails(async () => false)) ? ['asks'] : []), ...((await fails()) ? ['refuses'] : [])]
  }
}

const missing = (commit: string): string => `Commit ${commit}: deployed by ann, and not in the history of this checkout`

test('the deployed commit and its descendants pass, whatever their dates', async (t) => {
  const team = new Team(t)
  team.commit('ann', 5)
  team.deploy('ann')
  team.git('bob', 'pull')
  t.deepEqual(await team.outcome('bob'), [])
  team.commit('bob', 1)
  t.deepEqual(await team.outcome('bob'), [])
})

test('a checkout that has not pulled is refused with the commit, its user and the flag', async (t) => {
  const team = new Team(t)
  const commit = team.commit('ann', 5)
  team.deploy('ann')
  t.deepEqual(await team.outcome('bob'), [missing(commit), 'asks', 'refuses'])
  await t.throwsAsync(team.plan('bob').confirm(), { message: new RegExp(`older than commit ${commit}.*--allow-stale`) })
  await t.notThrowsAsync(team.plan('bob').confirm(async () => true))
  team.git('bob', 'fetch')
  t.deepEqual(await team.outcome('bob'), [missing(commit), 'asks', 'refuses'])
})

test('a diverged checkout is refused only with an earlier commit date', async (t) => {
  const team = new Team(t)
  const commit = team.commit('ann', 5)
  team.deploy('ann')
  team.commit('bob', 4)
  t.deepEqual(await team.outcome('bob'), [missing(commit), 'asks', 'refuses'])
  for (const minute of [5, 6]) {
    team.commit('bob', minute)
    t.deepEqual(await team.outcome('bob'), [missing(commit), 'asks'])
  }
})

test('a squashed merge of the deployed branch passes', async (t) => {
  const team = new Team(t)
  const commit = team.commit('ann', 5)
  team.deploy('ann')
  team.git('bob', 'pull --squash')
  team.git('bob', 'commit -m squashed', 6)
  t.deepEqual(await team.outcome('bob'), [missing(commit), 'asks'])
})

test('a shallow clone passes, unless it has an earlier commit', async (t) => {
  const team = new Team(t)
  team.git('', `clone --depth 1 file://${team.top}/ann old`)
  const commit = team.commit('ann', 5)
  team.deploy('ann')
  team.git('', `clone --depth 1 file://${team.top}/ann same`)
  team.commit('ann', 6)
  team.git('', `clone --depth 1 file://${team.top}/ann new`)
  const line = `Commit ${commit}: deployed by ann, and not in this shallow clone`
  t.deepEqual(await team.outcome('same'), [])
  t.deepEqual(await team.outcome('new'), [line, 'asks'])
  t.deepEqual(await team.outcome('old'), [line, 'asks', 'refuses'])
})

test('for a record of 0.8.0, only git knows the date', async (t) => {
  const team = new Team(t)
  const commit = team.commit('ann', 5)
  updateRecord(team.tx, 'shop', { manifest: { ...team.deploy('ann'), gitCommitTime: 0, deployedBy: '' } })
  t.deepEqual(await team.outcome('bob'), [missing(commit), 'asks'])
  team.git('bob', 'fetch')
  t.deepEqual(await team.outcome('bob'), [missing(commit), 'asks', 'refuses'])
})

test('a recorded commit that is no ID does not reach git', async (t) => {
  const team = new Team(t)
  updateRecord(team.tx, 'shop', { manifest: { ...team.deploy('ann'), gitCommit: 'HEAD' } })
  t.deepEqual(await team.outcome('bob'), [missing('HEAD'), 'asks'])
})

test("another's uncommitted changes are named, and one's own do not hide a missing commit", async (t) => {
  const team = new Team(t)
  const base = team.git('ann', 'rev-parse --short=12 HEAD')
  for (const user of ['ann', 'bob']) writeFileSync(join(team.top, user, 'ann.txt'), 'edited')
  team.deploy('ann')
  t.deepEqual(await team.outcome('bob'), [
    `Commit ${base}-dirty: deployed by ann, with changes that were not committed`,
  ])
  const commit = team.commit('ann', 5)
  team.deploy('ann')
  t.deepEqual(await team.outcome('bob'), [missing(commit), 'asks', 'refuses'])
})

test('a directory without git is told of the commit, and leaves none', async (t) => {
  const team = new Team(t)
  const commit = team.commit('ann', 5)
  team.deploy('ann')
  mkdirSync(join(team.top, 'archive'))
  t.deepEqual(await team.outcome('archive'), [
    `Commit ${commit}: deployed by ann, and git finds no commit here to compare it with`,
    'asks',
  ])
  team.deploy('archive')
  t.deepEqual(await team.outcome('bob'), [])
})

test('a checkout may go back behind its own deploy', async (t) => {
  const team = new Team(t)
  team.commit('ann', 5)
  team.deploy('ann')
  team.git('ann', 'checkout HEAD~')
  t.deepEqual(await team.outcome('ann'), [])
})

test("after a rollback, its revision's commit and user count", async (t) => {
  const team = new Team(t)
  const first = team.commit('ann', 1)
  const revision = team.deploy('ann')
  team.git('', 'clone ann ci')
  team.commit('ann', 5)
  team.deploy('ann')
  updateRecord(team.tx, 'shop', { manifest: restoredManifest(team.tx, 'shop', revision), author: 'bob' })
  t.deepEqual(await team.outcome('ci'), [])
  t.deepEqual(await team.outcome('bob'), [missing(first), 'asks', 'refuses'])
})

test('a deploy in progress counts until it is rolled back, also if it has begun after the plan', async (t) => {
  const team = new Team(t)
  team.deploy('ann')
  const planned = team.plan('bob')
  const commit = team.commit('ann', 5)
  const project = ProjectDeployment.create({ manifest: team.plan('ann').accept() })
  team.tx.create('deployment', Deployment.create({ id: 'next', stack: 'shop', project }))
  t.throws(planned.accept, { code: 'stackBusy', message: 'ann has deployed another commit meanwhile' })
  t.deepEqual(await team.outcome('bob'), [missing(commit).replace('deployed', 'being deployed'), 'asks', 'refuses'])
  const state = DeploymentState.DEPLOYMENT_ROLLING_BACK
  team.tx.update('deployment', { ...team.tx.get('deployment', 'next')!, state, firstStep: 1 })
  t.deepEqual(await team.outcome('bob'), [])
})

test('a deploy does not plan again if its checkout has changed during the wait', async (t) => {
  const team = new Team(t)
  const attempt = withSameCommit(
    () => join(team.top, 'ann'),
    () => Promise.reject(new StackBusy('a job runs', 'shop', { Services: [] })),
  )
  await t.throwsAsync(attempt, { instanceOf: StackBusy })
  await t.throwsAsync(attempt, { instanceOf: StackBusy })
  team.commit('ann', 5)
  await t.throwsAsync(attempt, { message: /the checkout has changed while the deploy was waiting/ })
})

test("the leader's refusal of a stale checkout first says to pull", (t) => {
  const text = (kind: 'other' | 'uncommitted') =>
    (withMissingCommits(new Exit(1, 'add --keep-data'), [{ kind, commit: 'abc', line: '' }]) as Exit).message
  t.regex(text('other'), /^this checkout may lack commit abc\. If so, pull it .*\nadd --keep-data$/)
  t.is(text('uncommitted'), 'add --keep-data')
})
