// Graphile Worker, a job queue: producers, two runners and their jobs share one pool.

import { Logger, run, runMigrations } from 'graphile-worker';
import pg from 'pg';
import { check, equal, url } from './checks.mjs';

const JOBS = 120;
const pgPool = new pg.Pool({ connectionString: url, max: 8 });
const options = { pgPool, logger: new Logger(() => () => {}), noHandleSignals: true, pollInterval: 200 };
const rows = async (text, values) => (await pgPool.query({ text, values, rowMode: 'array' })).rows;
const numbers = (count) => [...Array(count).keys()];

/** Runs statements in a block on a connection of the pool. */
async function block(begin, end, work) {
  const client = await pgPool.connect();
  try {
    await client.query(begin);
    await work(client);
  } finally {
    await client.query(end);
    client.release();
  }
}

const taskList = {
  // A read-only block and then a serial key, on whatever connections are free.
  async deposit({ n }) {
    await block('BEGIN READ ONLY', 'COMMIT', (client) => client.query('TABLE account'));
    await block('BEGIN', 'COMMIT', async (client) => {
      await client.query('INSERT INTO entry (n) VALUES ($1)', [n]);
      await client.query('UPDATE account SET balance = balance + $1 WHERE id = $2', [n, n % 3]);
    });
  },
  // Loses an update if two jobs of its queue run at once.
  async append({ n }) {
    const [[seen]] = await rows('SELECT seen FROM account WHERE id = 0');
    await rows('UPDATE account SET seen = $1 WHERE id = 0', [[...seen, n]]);
  },
};

/** Runs two runners beside a producer, until no job is left. A job that fails ends the check. */
async function workBeside(produce) {
  const runners = await Promise.all([1, 2].map(() => run({ ...options, concurrency: 3, taskList })));
  try {
    await produce(runners[0]);
    for (;;) {
      const left = await rows('SELECT last_error FROM graphile_worker.jobs');
      equal(left.flat().filter(Boolean), []);
      if (left.length === 0) return;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  } finally {
    await Promise.all(runners.map((runner) => runner.stop()));
  }
}

await check('its migrations', async () => {
  await runMigrations(options);
  await pgPool.query(`CREATE TABLE entry (id serial PRIMARY KEY, n int);
    CREATE TABLE account (id int PRIMARY KEY, balance int DEFAULT 0, seen int[] DEFAULT '{}');
    INSERT INTO account (id) VALUES (0), (1), (2)`);
});

await check('each committed job runs once, and no other', async () => {
  const add = (n) => block('BEGIN', n < JOBS ? 'COMMIT' : 'ROLLBACK', (client) =>
    client.query("SELECT graphile_worker.add_job('deposit', $1)", [{ n }]));
  await workBeside(() => Promise.all(numbers(JOBS + 10).map(add)));
  equal((await rows('SELECT n FROM entry ORDER BY n')).flat(), numbers(JOBS));
  equal(await rows('SELECT sum(balance)::int FROM account'), [[(JOBS * (JOBS - 1)) / 2]]);
});

await check('the jobs of a named queue run one after the other', async () => {
  await workBeside((runner) => Promise.all(numbers(20).map((n) => runner.addJob('append', { n }, { queueName: 'q' }))));
  const [[seen]] = await rows('SELECT seen FROM account WHERE id = 0');
  equal(seen.sort((a, b) => a - b), numbers(20));
});

await check('concurrent jobs with one key become one', async () => {
  const add = (n) => rows("SELECT graphile_worker.add_job('deposit', $1, job_key := 'key')", [{ n }]);
  await Promise.all(numbers(12).map(add));
  equal(await rows('SELECT key FROM graphile_worker.jobs'), [['key']]);
});

await pgPool.end();
