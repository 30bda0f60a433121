/** The large table of the PostgreSQL import's test and benchmark, with a primary key, a unique constraint and a compound index. */

/** A flag of Node.js that makes a process print its peak RSS and its CPU time in seconds on standard error. */
export const REPORT_PEAK =
  "--import=data:text/javascript,process.on('exit',()=>console.error('peak',process.resourceUsage().maxRSS>>10,'MiB;CPU',Object.values(process.cpuUsage()).reduce((a,b)=>a+b)/1e6))"

export function ordersSql(rows: number): string {
  return `
    CREATE TABLE orders (
      id bigserial, reference uuid NOT NULL, customer integer NOT NULL, status text NOT NULL DEFAULT 'open',
      total numeric(10, 2) NOT NULL, paid boolean NOT NULL, created timestamptz NOT NULL, tags text[] NOT NULL, details jsonb, note text);
    INSERT INTO orders (reference, customer, status, total, paid, created, tags, details, note)
    SELECT md5(n::text)::uuid, n::int8 * 7919 % 50000, (ARRAY['open', 'shipped', 'returned'])[1 + n % 3], n % 100000 / 100.0, n % 5 > 0,
      timestamptz '2025-01-01Z' + n * interval '17.000123 s', ARRAY['web', 'region-' || n % 20],
      jsonb_build_object('items', n % 9, 'coupon', 'C' || n % 1000), CASE WHEN n % 4 = 0 THEN 'Leave it at door ' || n END
    FROM generate_series(1, ${rows}) n;
    ALTER TABLE orders ADD PRIMARY KEY (id), ADD UNIQUE (reference);
    CREATE INDEX ON orders (customer, created)`
}
