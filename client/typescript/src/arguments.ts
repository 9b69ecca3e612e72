// JavaScript checks no types, so these functions reject what the client would otherwise ignore or misread.

/** Is false for a Map, an array, a Date and the like. Unlike instanceof, it also works across Jest's realms. */
export function isRecord(value: unknown): boolean {
  return Object.prototype.toString.call(value) === '[object Object]';
}

export function checkRecord(name: string, value: unknown): void {
  if (value != null && !isRecord(value)) throw new TypeError(`${name} must be a plain object: convert a Map with Object.fromEntries`);
}

/** Returns the options if they are an object with only the given names. */
export function only<Options extends object>(options: Options, ...names: (keyof Options & string)[]): Options {
  if (!isRecord(options)) throw new TypeError(`options must be an object: use { ${names.join(', ')} }`);
  const unknown = Object.keys(options).filter((name) => !(names as string[]).includes(name));
  if (unknown.length > 0) throw new TypeError(`unknown options (${unknown}): use { ${names.join(', ')} }`);
  const { signal } = options as { signal?: AbortSignal };
  if (signal != null && typeof signal.aborted !== 'boolean') throw new TypeError('signal must be an AbortSignal: pass controller.signal');
  return options;
}

export function milliseconds(name: string, value: unknown, least = 0): number {
  if (typeof value !== 'number' || !(value >= least && value <= Number.MAX_SAFE_INTEGER)) throw new TypeError(`${name} must be a number of milliseconds from ${least}`);
  return Math.ceil(value);
}

/** Adds to the user's configs those that plain options stand for. It leaves out undefined ones. */
export function withConfigs(configs: Record<string, string> | undefined, fromOptions: Record<string, string | number | undefined>): Record<string, string> {
  checkRecord('configs', configs);
  const all = { ...configs };
  for (const [name, value] of Object.entries(fromOptions)) {
    if (value === undefined) continue;
    if (name in all) throw new TypeError(`an option already sets ${name}: remove it from configs`);
    all[name] = String(value);
  }
  return all;
}
