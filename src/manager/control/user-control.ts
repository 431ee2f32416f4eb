// The leader's side of the call by which a follower forwards a user's change (proto/stack-policy.proto).
import type * as grpc from '@grpc/grpc-js'
import { type UserChangeRequest, UserChangeResponse, UserControl } from '#proto'
import { invalid } from '../../common/index.js'
import type { ControlApi } from '../contract.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'

/** The handlers of `UserControl`. `local` is the leader's own control API. */
export const userControlHandlers = (modules: LeaderCallModules, local: ControlApi): grpc.UntypedServiceImplementation =>
  new LeaderCalls(modules, UserControl, { Change: (request) => applyUserChange(local, request) }).handlers()

export async function applyUserChange(local: ControlApi, request: UserChangeRequest): Promise<UserChangeResponse> {
  const { caller, create, update, remove, operate } = request
  if (!caller) throw invalid('noCaller', 'the change has no caller')
  if (create) return UserChangeResponse.create({ create: await local.create(create, caller) })
  if (update) return UserChangeResponse.create({ update: await local.update(update, caller) })
  if (remove) await local.remove(remove, caller)
  else if (operate) await local.operate(operate, caller)
  else throw invalid('noChange', 'this manager does not know the change')
  return UserChangeResponse.create()
}
