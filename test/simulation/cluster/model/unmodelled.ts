import type { Simulation } from '../simulation.js'

/** Fails the run because something was called that the simulation lacks. An error alone could pass for a refusal. */
export function unmodelled(sim: Simulation, what: string): never {
  const message = `${what} is not simulated`
  sim.fail('not-simulated', message)
  throw new Error(message)
}

/** A model that has only some methods of an interface. A call of any other fails the run, with its name. */
export function partialModel<T extends object>(sim: Simulation, name: string, model: Partial<T>): T {
  return new Proxy(model as T, {
    get(target, key) {
      const value = Reflect.get(target, key)
      if (typeof value === 'function') return value.bind(target)
      if (key in target || typeof key === 'symbol' || key === 'then') return value
      return () => unmodelled(sim, `${name}.${key}`)
    },
  })
}
