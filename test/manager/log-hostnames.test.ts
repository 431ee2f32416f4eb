import test from 'ava'
import { ManagerStatus, Node, NodeDescription } from '#proto'
import type { Logger } from '../../src/common/log.js'
import { withHostnames } from '../../src/manager/log-hostnames.js'
import type { ReadView } from '../../src/manager/store/index.js'
import { coreLogger } from '../../src/raft/core-logger.js'

function recorder(): { logger: Logger; lines: unknown[][] } {
  const lines: unknown[][] = []
  const at = (level: string) => (message: string, fields?: object) =>
    void lines.push([level, message, ...(fields ? [fields] : [])])
  const logger: Logger = {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    child: () => logger,
  }
  return { logger, lines }
}

test("a manager's log lines name the host beside a node id or a Raft id", (t) => {
  const m2 = Node.create({
    id: 'n2',
    description: NodeDescription.create({ hostname: 'm2' }),
    managerStatus: ManagerStatus.create({ raftId: 7 }),
  })
  const view = { get: (_: string, id: string) => (id === 'n2' ? m2 : null), list: () => [m2] } as unknown as ReadView
  const { logger, lines } = recorder()
  const child = withHostnames(logger, () => view).child({})
  for (const fields of [{ nodeId: 'n2' }, { raftId: 7 }, { leader: 7 }, { nodeId: 'removed' }]) child.info('x', fields)
  t.deepEqual(
    lines.map((line) => line[2]),
    [{ node: 'm2', nodeId: 'n2' }, { node: 'm2', raftId: 7 }, { leaderNode: 'm2', leader: 7 }, { nodeId: 'removed' }],
  )
  child.debug('x', { raftId: 7 })
  t.deepEqual(lines.at(-1), ['debug', 'x', { node: 'm2', raftId: 7 }])
})

test("routine lines of Raft's core are at debug level, and its warnings have no number for a name", (t) => {
  const { logger, lines } = recorder()
  const core = coreLogger(logger, { own: 0xab, isKnown: () => false, hostnameOf: () => undefined })
  core.info('entry at index 86 missing from unstable log; ignoring')
  core.warn('ab stepped down to follower since quorum is not active')
  t.deepEqual(lines, [
    ['debug', 'entry at index 86 missing from unstable log; ignoring'],
    ['warn', 'this manager stepped down to follower since quorum is not active'],
  ])
})

test("lines of Raft's core have host names for members, and the decimal id of one without a name", (t) => {
  const [own, m2, removed] = [0x1a2b3c4d5e6f70, 0x12345678901234, 0xfedcba987654]
  const names = new Map([
    [own, 'm1'],
    [m2, 'm2'],
  ])
  const { logger, lines } = recorder()
  const core = coreLogger(logger, {
    own,
    isKnown: (id) => id === m2 || id === removed,
    hostnameOf: (id) => names.get(id),
  })
  core.info(`${own.toString(16)} switched to configuration voters=(${own} ${m2} ${removed})`)
  core.debug(`${own.toString(16)} [index: 123456789] sent MsgVote to ${m2.toString(16)} and ${removed.toString(16)}`)
  t.deepEqual(
    lines.map((line) => line[1]),
    [
      `m1 switched to configuration voters=(m1 m2 ${removed})`,
      `m1 [index: 123456789] sent MsgVote to m2 and ${removed}`,
    ],
  )
})
