import test from 'ava'
import type { Damage, RepositoryState } from './observations.js'
import { checkExpiry, checkRetention, checkSavedBackups } from './target-checks.js'

/** Each backup is named by its time. "!" marks one that does not restore, and "s" a scheduled one. */
const state = (atMs: number, backups: string): RepositoryState => ({
  volume: 'db',
  atMs,
  backups: backups.split(' ').map((text) => {
    const createdMs = Number.parseInt(text, 10)
    return { id: `${createdMs}`, createdMs, isManual: !text.includes('s'), error: text.includes('!') ? 'EOF' : null }
  }),
})
const damage = (atMs: number, volume = 'db'): Damage => ({ volume, atMs })

test('only damage to its repository after a backup began excuses that it does not restore', (t) => {
  const repositories = [state(30, '10 20!'), state(50, '10 20!')]
  const count = (d: Damage): number => checkSavedBackups({ repositories, damages: [d] }).length
  t.deepEqual([damage(25), damage(15), damage(40), damage(25, 'files')].map(count), [0, 1, 1, 1])
})

test('a backup that restores may be removed only for enough newer ones of its kind that restore', (t) => {
  const count = (before: string, after: string, damageMs = 25): number =>
    checkRetention({ repositories: [state(26, before), state(50, after)], damages: [damage(damageMs)] }).length
  t.deepEqual(
    ['20! 30!', '20! 30', '20! 30 40s', '30'].map((after) => count('10 20!', after)),
    [1, 1, 1, 1],
  )
  t.deepEqual(
    ['20 30', '20! 30 40', '10 30', '10 20! 30'].map((after) => count('10 20!', after)),
    [0, 0, 0, 0],
  )
  t.is(count('10! 20!', '20! 30'), 0)
  t.is(count('10 20', '20! 30!', 35), 0)
})

test('at the end, the retention has removed the backups that have expired', (t) => {
  t.deepEqual(
    ['1 2 3 4s 5!', '1 2 3 4'].map((backups) => checkExpiry([state(9, backups)]).length),
    [0, 1],
  )
})
