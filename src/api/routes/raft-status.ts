import type { FastifyInstance } from 'fastify'
import type { ApiModules } from '../contract.js'

/** This manager's own view of Raft (docs/api.md). It needs no quorum. */
export function registerRaftStatus(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/node/raft', async () => {
    const { role, term, commit, applied, leader, members } = m.cluster.raftStatus()
    return {
      Role: role === 'preCandidate' ? 'pre-candidate' : role,
      Term: term,
      CommitIndex: commit,
      AppliedIndex: applied,
      LeaderAddr: members.find((member) => member.raftId === leader)?.address ?? '',
    }
  })
}
