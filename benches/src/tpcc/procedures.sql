-- The five transactions of TPC-C as PL/pgSQL functions. They run the statements of txn/.

CREATE OR REPLACE FUNCTION tpcc_new_order(w int, d int, c int, items int[], supplies int[], quantities int[])
RETURNS numeric LANGUAGE plpgsql AS $$
DECLARE
    lines int := cardinality(items);
    warehouse_tax numeric; district_tax numeric; discount numeric; last_name text; credit text;
    new_id int; item_id int; supply int; quantity int; remote int;
    price numeric; item_name text; item_data text; stock_left int; stock_data text; info text;
    total numeric := 0;
BEGIN
    SELECT w_tax INTO STRICT warehouse_tax FROM warehouse WHERE w_id = w;
    SELECT c_discount, c_last, c_credit INTO STRICT discount, last_name, credit
        FROM customer WHERE c_w_id = w AND c_d_id = d AND c_id = c;
    UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE d_w_id = w AND d_id = d
        RETURNING d_next_o_id - 1, d_tax INTO STRICT new_id, district_tax;
    INSERT INTO orders VALUES (w, d, new_id, c, localtimestamp, NULL, lines, (w = ALL (supplies))::int);
    INSERT INTO new_order VALUES (w, d, new_id);
    FOR line IN 1..lines LOOP
        item_id := items[line];
        supply := supplies[line];
        quantity := quantities[line];
        remote := (supply <> w)::int;
        SELECT i_price, i_name, i_data INTO price, item_name, item_data FROM item WHERE i_id = item_id;
        IF NOT FOUND THEN
            RAISE EXCEPTION 'Item number is not valid';
        END IF;
        UPDATE stock SET
            s_quantity = CASE WHEN s_quantity - quantity >= 10
                THEN s_quantity - quantity ELSE s_quantity - quantity + 91 END,
            s_ytd = s_ytd + quantity, s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + remote
            WHERE s_w_id = supply AND s_i_id = item_id
            RETURNING s_quantity, s_data, CASE d
                WHEN 1 THEN s_dist_01 WHEN 2 THEN s_dist_02 WHEN 3 THEN s_dist_03 WHEN 4 THEN s_dist_04
                WHEN 5 THEN s_dist_05 WHEN 6 THEN s_dist_06 WHEN 7 THEN s_dist_07 WHEN 8 THEN s_dist_08
                WHEN 9 THEN s_dist_09 ELSE s_dist_10 END
            INTO STRICT stock_left, stock_data, info;
        INSERT INTO order_line VALUES (w, d, new_id, line, item_id, supply, NULL, quantity, price * quantity, info);
        total := total + price * quantity;
    END LOOP;
    RETURN total * (1 - discount) * (1 + warehouse_tax + district_tax);
END $$;

-- The customer in the middle of those with a last name (clause 2.5.2.2).
CREATE OR REPLACE FUNCTION tpcc_customer_named(w int, d int, last_name varchar)
RETURNS int LANGUAGE plpgsql STABLE AS $$
DECLARE
    ids int[];
BEGIN
    SELECT array_agg(c_id ORDER BY c_first) INTO ids
        FROM customer WHERE c_w_id = w AND c_d_id = d AND c_last = last_name;
    RETURN ids[(cardinality(ids) + 1) / 2];
END $$;

CREATE OR REPLACE FUNCTION tpcc_payment(w int, d int, c_w int, c_d int, c int, last_name varchar, amount numeric)
RETURNS numeric LANGUAGE plpgsql AS $$
DECLARE
    at_warehouse record; at_district record; payer record;
BEGIN
    UPDATE warehouse SET w_ytd = w_ytd + amount WHERE w_id = w
        RETURNING w_name, w_street_1, w_street_2, w_city, w_state, w_zip INTO STRICT at_warehouse;
    UPDATE district SET d_ytd = d_ytd + amount WHERE d_w_id = w AND d_id = d
        RETURNING d_name, d_street_1, d_street_2, d_city, d_state, d_zip INTO STRICT at_district;
    IF c IS NULL THEN
        c := tpcc_customer_named(c_w, c_d, last_name);
    END IF;
    UPDATE customer SET
        c_balance = c_balance - amount, c_ytd_payment = c_ytd_payment + amount, c_payment_cnt = c_payment_cnt + 1
        WHERE c_w_id = c_w AND c_d_id = c_d AND c_id = c
        RETURNING c_credit, c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state, c_zip, c_phone,
            c_since, c_credit_lim, c_discount, c_balance
        INTO STRICT payer;
    IF payer.c_credit = 'BC' THEN
        UPDATE customer SET c_data = left(concat_ws(' ', c, c_d, c_w, d, w, amount, c_data), 500)
            WHERE c_w_id = c_w AND c_d_id = c_d AND c_id = c;
    END IF;
    INSERT INTO history
        VALUES (c, c_d, c_w, d, w, localtimestamp, amount, at_warehouse.w_name || '    ' || at_district.d_name);
    RETURN payer.c_balance;
END $$;

CREATE OR REPLACE FUNCTION tpcc_order_status(w int, d int, c int, last_name varchar)
RETURNS TABLE (item_id int, supply int, quantity int, amount numeric, delivered timestamp)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    buyer record; latest int; entered timestamp; carrier int;
BEGIN
    IF c IS NULL THEN
        c := tpcc_customer_named(w, d, last_name);
    END IF;
    SELECT c_balance, c_first, c_middle, c_last INTO STRICT buyer
        FROM customer WHERE c_w_id = w AND c_d_id = d AND c_id = c;
    SELECT o_id, o_entry_d, o_carrier_id INTO STRICT latest, entered, carrier
        FROM orders WHERE o_w_id = w AND o_d_id = d AND o_c_id = c ORDER BY o_id DESC LIMIT 1;
    RETURN QUERY SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount::numeric, ol_delivery_d
        FROM order_line WHERE ol_w_id = w AND ol_d_id = d AND ol_o_id = latest;
END $$;

CREATE OR REPLACE FUNCTION tpcc_delivery(w int, carrier int) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    oldest int; buyer int; owed numeric; delivered int := 0;
BEGIN
    FOR d IN 1..10 LOOP
        SELECT no_o_id INTO oldest FROM new_order WHERE no_w_id = w AND no_d_id = d
            ORDER BY no_o_id LIMIT 1 FOR UPDATE;
        CONTINUE WHEN NOT FOUND;
        DELETE FROM new_order WHERE no_w_id = w AND no_d_id = d AND no_o_id = oldest;
        UPDATE orders SET o_carrier_id = carrier WHERE o_w_id = w AND o_d_id = d AND o_id = oldest
            RETURNING o_c_id INTO STRICT buyer;
        UPDATE order_line SET ol_delivery_d = localtimestamp
            WHERE ol_w_id = w AND ol_d_id = d AND ol_o_id = oldest;
        SELECT sum(ol_amount) INTO owed FROM order_line WHERE ol_w_id = w AND ol_d_id = d AND ol_o_id = oldest;
        UPDATE customer SET c_balance = c_balance + owed, c_delivery_cnt = c_delivery_cnt + 1
            WHERE c_w_id = w AND c_d_id = d AND c_id = buyer;
        delivered := delivered + 1;
    END LOOP;
    RETURN delivered;
END $$;

CREATE OR REPLACE FUNCTION tpcc_stock_level(w int, d int, threshold int)
RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    next_id int; running_out bigint;
BEGIN
    SELECT d_next_o_id INTO STRICT next_id FROM district WHERE d_w_id = w AND d_id = d;
    SELECT count(DISTINCT s_i_id) INTO running_out FROM order_line JOIN stock ON s_w_id = w AND s_i_id = ol_i_id
        WHERE ol_w_id = w AND ol_d_id = d AND ol_o_id >= next_id - 20 AND ol_o_id < next_id
            AND s_quantity < threshold;
    RETURN running_out;
END $$;
