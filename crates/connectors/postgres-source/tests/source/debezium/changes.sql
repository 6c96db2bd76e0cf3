-- The changes that follow the snapshot. Each line is a transaction.
update numbers set id = id; update texts set id = id; update times set id = id; update arrays set id = id;
insert into defaults default values; insert into defaults (i2, t) values (null, null); update calls set d = null;
delete from numbers where id = 1; delete from defaults where id = 1;
update people set name = 'Anne' where id = 1;
update people set id = 3 where id = 2;
delete from people where id = 3; insert into people values (4, 'Cy', 'cy@example.com', '4', 'néx😀', 's', 1, null, null);
update whole set name = 'b'; update whole set id = 2; delete from whole;
insert into keyless values (2, 'b'); update keyless set b = 'c' where a = 1; delete from keyless where a = 2;
update indexed set c = 'd'; update indexed set a = 2; delete from indexed;
insert into twokeys values (2, 'b', 3); update twokeys set a = 5 where a = 1;
insert into "my-shop"."9 Odd""name" values (2, 'b'); insert into parted values (2, 'b');
update rare set id = id; update toasted set n = 2; update uniq set b = 'b'; delete from required;
truncate keyless, parted;
select pg_logical_emit_message(true, 'note', 'hello');
alter table whole add extra int default 5; insert into whole values (3, 'c', null, 6);
alter table whole drop big; insert into whole values (4, 'd', 7);
create table later (id int primary key, v text not null); insert into later values (1, 'a');
