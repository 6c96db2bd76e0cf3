update numbers set id = id + 10 where id = 3; update numbers set i = 9, y = 0 where id < 3
update texts set c = 'new'
update times set t = '01:00:00'
update spans set t = '838:59:59'
update zeros set id = 2
update presets set i = 6, tn = '2021-01-01'
update shapes set p = point(3, 4)
begin; insert into people values (2, 1, 'Cy', '99', null), (2, 2, 'Di', null, 'x'); update people set shop = 3 where name = 'Ann'; delete from keyless; commit
delete from people where name = 'Bob'
alter table people add age int not null default 18 after name; insert into people (shop, id, name) values (4, 4, 'Ed')
insert into keyless values (2, 'y'); update keyless set a = 3
update uniques set a = 5
delete from `odd ``name-é`
create table later (id varchar(5) primary key, n decimal(4,1) default 1); insert into later values ('a', 2)
rename table later to latest; insert into latest values ('b', null)
truncate table keyless
