import test from 'ava'
import { ContainerSpec, ImageUpdates, Placement, ServiceSpec, TaskSpec, TrackedTag } from '#proto'
import type { PlatformImage } from '../../../../src/common/rules/platform-images.js'
import {
  dueUpdates,
  withCheck,
  withoutSetting,
  withRejected,
  withUpdate,
} from '../../../../src/manager/deploys/projects/tags.js'

const DAY_MS = 86_400_000
const USE = { service: 'app', image: 'app:1', digest: 'old' }

/** The registry's indexes by digest: the IDs of their images for amd64 and arm64, and the day of their build. */
const REGISTRY: Readonly<Record<string, readonly [string, string, number]>> = {
  old: ['a1', '', 10],
  'old+arm': ['a1', 'r1', 10],
  stale: ['a0', '', 5],
  new: ['a2', '', 11],
  'new+arm': ['a2', 'r2', 11],
  'only-arm': ['', 'r2', 11],
  reproducible: ['a3', '', 0],
}

function imagesOf(digest: string): PlatformImage[] {
  const [amd64, arm64, day] = REGISTRY[digest] ?? [digest, '', 20]
  return Object.entries({ amd64, arm64 }).map(([architecture, id]) => ({ architecture, id, createdMs: day * DAY_MS }))
}

/**
 * Returns a tag's state after a list of events. Each event is "DAY:DIGEST" for a check, or "DAY:!DIGEST" for a
 * rejection.
 */
function tagAfter(events: string): TrackedTag {
  return events.split(' ').reduce(
    (tag, event) => {
      const [day, digest = ''] = event.split(':')
      const observation = { running: ['old'], nowMs: Number(day) * DAY_MS }
      if (digest.startsWith('!')) return withRejected(tag, digest.slice(1), observation)
      const digests = ['old', digest, ...tag.digests.map((seen) => seen.digest)]
      return withCheck(tag, { digest, described: new Map(digests.map((d) => [d, imagesOf(d)])) }, observation)
    },
    TrackedTag.create({ image: USE.image }),
  )
}

/** The digest that the turn on day 20 deploys, with a minimum age of three days. */
function deployed(tag: TrackedTag, { lastTurnDay = 13, architectures = ['amd64'] } = {}): string | undefined {
  const state = ImageUpdates.create({ tags: [tag], turnMs: lastTurnDay * DAY_MS })
  return dueUpdates(state, [USE], 17 * DAY_MS, { architectures, minAgeMs: 3 * DAY_MS })[0]?.digest
}

const CASES: readonly (readonly [string, string, string | undefined, Parameters<typeof deployed>[1]?])[] = [
  ['an image that is old enough', '16:new', 'new'],
  ['no image that is too young', '18:new', undefined],
  ['no image that its publisher has replaced', '16:bad 17.5:fix', undefined],
  ['no replaced image at the turn after that either', '15:bad 17.5:fix', undefined, { lastTurnDay: 19 }],
  ['nothing at the first turn of a tag that moves daily', '15:a 16:b 17:c 18:d', undefined],
  ['the newest old enough image at its second turn', '15:a 16:b 17:c 18:d', 'c', { lastTurnDay: 19 }],
  ['no image that was withdrawn', '1:new 2:old 18:next', undefined],
  ['an image to which the tag has returned', '1:new 2:old 3:new', 'new'],
  ['no image that was built before the running one', '1:stale', undefined],
  ['the newer image after the answer of a stale mirror', '1:new 2:stale 3:new', 'new'],
  ['an image without a time of its build', '1:reproducible', 'reproducible'],
  ['nothing for another platform', '1:old+arm', undefined],
  ['the image for a platform that has joined', '1:old+arm', 'old+arm', { architectures: ['amd64', 'arm64'] }],
  ['no index that lacks a platform which runs', '1:only-arm', undefined, { architectures: ['amd64', 'arm64'] }],
  ['an image whose index has changed since, by its first age', '16:new 19:new+arm', 'new+arm'],
  ['no image that was rejected before any check', '1:!new 2:new', undefined],
  ['no rejected image under another index', '1:new 2:!new 3:new+arm', undefined],
  ['no image from before a rejected one', '1:a 2:b 3:c 4:!c', undefined],
  ['the image after a rejected one', '1:!new 2:next', 'next'],
]
for (const [title, events, expected, options] of CASES)
  test(`the schedule deploys ${title}`, (t) => void t.is(deployed(tagAfter(events), options), expected))

test('a rejection outlasts the removal of the setting, and nothing else does', (t) => {
  const state = (events: string) =>
    withoutSetting(ImageUpdates.create({ tags: [tagAfter(events)], schedule: '@daily' }))!
  t.like(state('1:new 2:!new 3:next'), {
    schedule: '',
    tags: [{ current: '', digests: [{ digest: 'old' }, { digest: 'new' }, undefined] }],
  })
  t.deepEqual(withoutSetting(state('1:!new')), state('1:!new'))
  t.is(withoutSetting(ImageUpdates.create({ schedule: '@daily' })), null)
})

test('an updated service may run on the platform that its image has gained', (t) => {
  const spec = ServiceSpec.create({
    annotations: { name: 'app', labels: { 'com.docker.stack.image': 'app:1' } },
    task: {
      ...TaskSpec.create(),
      container: ContainerSpec.create({ image: 'app:1@old' }),
      placement: Placement.create({ platforms: [{ architecture: 'amd64', os: 'linux' }] }),
    },
  })
  const state = ImageUpdates.create({ tags: [tagAfter('1:old+arm')] })
  t.like(withUpdate(state, spec, { ...USE, digest: 'old+arm' }).task, {
    container: { image: 'app:1@old+arm' },
    placement: { platforms: [{ architecture: 'amd64' }, { architecture: 'arm64' }] },
  })
})
